// The list of events in one state. Its filter and its place are in the address, so that a
// link shows a colleague the same, and the browser's back button leads to the page before.

import { actionButtons, eventButtons } from "./act.js";
import { scopeOf, session } from "./api.js";
import { h } from "./dom.js";
import { capital } from "./format.js";
import {
  address, badge, code, eventLink, field, heading, keyTitle, link, problem, quiet, row, scopeFields, searchForm, table, time,
} from "./parts.js";

const states = ["pending", "held", "scheduled", "dead", "delivered"];
const bulkActions = { held: ["retry"], dead: ["dead retry", "dead discard"] };
const examples = { topic: "orders.*", key: "not its hash", type: "", cause: "part of the error", since: "90m", until: "2026-01-31" };

export async function* events(params, read, again) {
  const scope = scopeOf(params);
  const state = states.includes(params.state) ? params.state : "pending";
  const filter = { ...scope, ...Object.fromEntries(Object.keys(examples).map((name) => [name, params[name]])) };
  // The history is indexed by time alone. And its hour must not hide what is older and waits.
  const tab = (name) => h("a", {
    href: address("events", { ...filter, state: name, since: name === "delivered" && "1h", until: "" }),
    "aria-current": name === state && "page",
  }, capital(name));
  const fields = Object.entries(examples).map(([name, placeholder]) => field(capital(name), name, filter[name], { placeholder }));
  const draw = (result) => [
    h("div", { class: "row spread" },
      heading(`${capital(state)} events`),
      searchForm("event", scope, "Find", field("Event id or row number", "id", "", { required: true }))),
    h("section", { class: "card" },
      h("nav", { "aria-label": "States" }, states.map(tab)),
      searchForm("events", { ...scope, state }, "Filter", scopeFields(scope), fields),
      h("div", {}, result)),
  ];
  if (!again) yield draw(quiet("Loading…"));
  const pages = (next) => row(
    params.cursor && link("events", { ...filter, state }, "First page"),
    next && link("events", { ...filter, state, cursor: next }, "Next page"));
  const found = (page) => [page.events.length > 0 ? list(scope, state, filter, page.events) : quiet("No event matches."), pages(page.next)];
  yield draw(await read("events", { ...filter, state, cursor: params.cursor }).then(found, problem));
}

function list(scope, state, filter, events) {
  const acts = session.actions && bulkActions[state];
  return [
    acts && row("All that match, on every page:", actionButtons(acts, filter, "all that match")),
    table("Events", events, [
      ["Event", (e) => eventLink(scope, e), "tight"],
      ["Topic", (e) => [e.topic, e.type && quiet(e.type)]],
      [keyTitle(), (e) => code(e.key)],
      ["State", (e) => [badge(e.held ?? e.state), " ", e.cause]],
      [{ dead: "Died", delivered: "Delivered", scheduled: "Due" }[state] ?? "Queued", (e) => time(state === "scheduled" ? e.due_at : e.at), "tight"],
      acts && ["Action", (e) => eventButtons(scope, e), "actions"],
    ]),
  ];
}
