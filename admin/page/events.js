// The list of events in one state. Its filter and its place are in the address, so that a
// link shows a colleague the same, and the browser's back button leads to the page before.

import { actionButtons, eventButtons } from "./act.js";
import { scopeOf, session } from "./api.js";
import { countsNote, tabCount } from "./counts.js";
import { h } from "./dom.js";
import { capital, number } from "./format.js";
import {
  address, badge, code, destinationName, eventLink, field, heading, keyTitle, link, problem, quiet, row, scopeFields, searchForm, table, time, topicName,
} from "./parts.js";
import { filterOf, frozenPage, selectionOf } from "./selection.js";

const states = ["pending", "held", "blocked", "scheduled", "dead", "delivered"];
const bulkActions = { pending: ["cancel"], scheduled: ["cancel"], held: ["retry", "cancel"], blocked: ["retry"], dead: ["dead retry", "dead discard"], delivered: ["replay"] };
const selectionActions = { ...bulkActions, held: ["retry", "skip", "cancel"], blocked: ["retry", "skip", "cancel"] };
const examples = { topic: "orders.*", branch: "", key: "the key itself", type: "", destination: "name, URL or host", cause: "error text", since: "90m", until: "2026-01-31" };

const stateOf = (params) => (states.includes(params.state) ? params.state : "delivered");
const orderOf = (params) => (params.order === "oldest" ? "oldest" : "newest");

export function isLiveList() {
  const params = Object.fromEntries(new URLSearchParams(location.hash.replace(/^[^?]*/, "")));
  return stateOf(params) === "delivered" && orderOf(params) === "newest" && !params.cursor;
}

let counted;

export async function* events(params, read, again) {
  const scope = scopeOf(params);
  const [state, order] = [stateOf(params), orderOf(params)];
  if (!again) counted = undefined;
  const filter = { ...scope, ...Object.fromEntries(Object.keys(examples).map((name) => [name, params[name]])) };
  const tab = (name) => h("a", {
    href: address("events", { ...filter, state: name, order: params.order, since: "", until: "" }),
    "aria-current": name === state && "page",
  }, capital(name), " ", tabCount(counted, name));
  const fields = () => Object.entries(examples).map(([name, placeholder]) => field(capital(name), name, filter[name], { placeholder }));
  const orders = () => h("label", {}, "Order", h("select", { name: "order" },
    ["newest", "oldest"].map((value) => h("option", { value, selected: value === order }, `${capital(value)} first`))));
  const draw = (result) => [
    h("div", { class: "row spread" },
      heading(`${capital(state)} events`),
      searchForm("event", scope, "Find", field("Event id or row number", "id", "", { required: true }))),
    h("section", { class: "card" },
      h("nav", { "aria-label": "States" }, states.map(tab)),
      searchForm("events", { ...scope, state }, "Filter", scopeFields(scope), fields(), orders()),
      h("div", {}, countsNote(counted, state, Object.keys(examples).some((name) => filter[name]))),
      h("div", {}, result)),
  ];
  if (!again) yield draw(quiet("Loading…"));
  const pages = (next) => row(
    params.cursor && link("events", { ...filter, state, order }, "First page"),
    next && link("events", { ...filter, state, order, cursor: next }, "Next page"));
  const found = (page) => [
    page.events.length > 0 ? list(scope, state, filter, page) : !page.stopped_after && quiet("No event matches."),
    page.stopped_after > 0 && quiet(`The search stopped after ${number(page.stopped_after)} events. Go to the next page to search older events, `,
      "or choose the order Oldest first to search them all at once."),
    pages(page.next),
  ];
  const frozen = frozenPage();
  if (frozen) return yield draw(found(frozen));
  const counting = read("counts", scope).catch((error) => (error.status ? undefined : counted));
  const result = await read("events", { ...filter, state, order, cursor: params.cursor }).then((page) => () => found(page), (error) => () => problem(error));
  yield draw(result());
  counted = await counting;
  yield draw(result());
}

function list(scope, state, filter, page) {
  const acts = session.actions && bulkActions[state];
  const { chosen, box, controls } = selectionOf(page);
  const all = state === "delivered" && !filter.since
    ? h("span", { class: "quiet" }, "To replay a range of events, filter by Since.")
    : ["All matching events, on every page:", actionButtons(acts || [], { ...filter, state }, "all that match")];
  return [
    acts && h("div", { class: `row spread toolbar${chosen.length > 0 ? " pinned" : ""}` },
      h("div", {}, controls(isLiveList()), chosen.length > 0 && actionButtons(selectionActions[state], { ...scope, ...filterOf(chosen) }, "the selected events")),
      h("div", {}, chosen.length === 0 && all)),
    table("Events", page.events, [
      ["Event", (e) => [acts && box(e), eventLink(scope, e)], "tight"],
      ["Topic", topicName],
      ["Type", (e) => e.type],
      [keyTitle(), (e) => code(e.key)],
      page.events.some((e) => e.destination?.host) && ["Destination", (e) => destinationName(e.destination)],
      page.events.some((e) => e.state !== "delivered") && ["State", (e) => [badge(e.held ?? e.state), " ", e.cause]],
      [{ dead: "Dead-lettered", delivered: "Delivered", scheduled: "Due" }[state] ?? "Queued", (e) => time(state === "scheduled" ? e.due_at : e.at), "tight"],
      acts && ["Action", (e) => eventButtons(scope, e), "actions"],
    ]),
  ];
}
