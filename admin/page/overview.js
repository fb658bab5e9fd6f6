// The first view: the answer, what to do, and then the numbers of each database.

import { pauseButton } from "./act.js";
import { outboxOf, session, topicScope } from "./api.js";
import { charts } from "./chart.js";
import { h } from "./dom.js";
import { capital, clock, duration, number, plural } from "./format.js";
import { badge, card, code, finding, folded, heading, link, quiet, table, toneOf } from "./parts.js";
import { details, readDetails } from "./trouble.js";

export async function* overview(_, read) {
  const status = await read("status");
  const draw = () => [verdict(status), status.databases.map((d) => database(d, status))];
  yield draw();
  await readDetails(status.databases);
  yield draw();
}

const headlines = {
  down: "delivery is interrupted",
  unknown: "not everything can be seen",
  stuck: "events are stuck",
  late: "events are late",
  dead: "dead letters wait",
  paused: "something is paused",
};

function verdict(status) {
  const kinds = [...new Set(status.concerns.map((c) => c.kind))].filter((kind) => kind in headlines);
  const tone = ["bad", "warn"].find((t) => kinds.some((kind) => toneOf(kind) === t)) ?? "good";
  const told = kinds.filter((kind) => kind !== "late" || !kinds.includes("stuck")); // what is stuck is late
  const answer = told.slice(0, 2).map((kind) => headlines[kind]).join(" and ") || "nothing is late, stuck or dead";
  const list = (some) => h("ul", { class: "findings" }, some.map((c) => concern(c, status.databases)));
  return h("section", { class: `card verdict ${tone}` },
    h("div", { "aria-live": "polite" }, heading(capital(answer))),
    quiet(`As of ${clock(status.at)}. An event is late after ${duration(status.late_after_seconds)}.`),
    status.concerns.length > 0 && folded(status.concerns, 8, list));
}

function concern(c, databases) {
  const text = c.database && databases.length > 1 ? `${c.database}: ${c.text}` : c.text;
  let action = c.pause && pauseButton("resume", { database: c.database, ...c.pause });
  if (c.state && outboxOf(c.database)) {
    // A list is of one schema: the first that has such events.
    const first = databases.find((d) => d.name === c.database).topics.find((t) => t[`${c.state}_events`] > 0);
    const { topic, ...scope } = topicScope(c.database, c.topic ?? first?.topic);
    action = link("events", { ...scope, topic: c.topic && topic, state: c.state }, `Show ${c.state} events`);
  }
  return finding(c.kind, { ...c, text }, action);
}

function database(d, status) {
  const title = [d.name, " ", h("span", { class: "quiet" }, d.server)];
  if (!d.counted) return card(title, charts(d, status), quiet("The outbox cannot be counted just now."));
  return card(title,
    charts(d, status),
    h("div", {}, details(d)),
    h("h3", {}, "Topics"),
    h("div", {},
      d.topics.length > 0 ? folded(d.topics, 10, (some) => topics(d, some, status)) : quiet("The outbox is empty."),
      d.estimated && quiet("Counting stopped at its bound: large numbers are lower limits.")),
    relays(d));
}

function topics(d, some, status) {
  const count = (state) => [capital(state), (t) => {
    const n = t[`${state}_events`];
    return n > 0 && outboxOf(d.name) ? link("events", { ...topicScope(d.name, t.topic), state }, number(n)) : number(n);
  }, "number"];
  const age = ({ pending_events, oldest_pending_seconds: seconds }) =>
    pending_events > 0 ? [seconds >= status.late_after_seconds && badge("late"), " ", duration(seconds)] : "–";
  const pauseOf = (t) => {
    const { schema, topic } = topicScope(d.name, t.topic);
    return d.pauses.find((p) => p.kind === "topic" && p.name === topic && (!p.schema || p.schema === schema));
  };
  const control = (t) => {
    const { topic, ...scope } = topicScope(d.name, t.topic);
    return pauseOf(t) ? pauseButton("resume", { database: d.name, ...pauseOf(t) }) : pauseButton("pause", { ...scope, kind: "topic", name: topic });
  };
  return table(`Topics of ${d.name}`, some, [
    ["Topic", (t) => [t.topic, " ", pauseOf(t) && badge("paused")]],
    ["Oldest", age, "number"],
    ...["pending", "held", "scheduled", "dead"].map(count),
    session.actions && outboxOf(d.name) && ["Action", control, "actions"],
  ]);
}

function relays(d) {
  const size = (groups) => groups.reduce((sum, g) => sum + g.to - g.from + 1, 0);
  const free = size(d.lanes.filter((g) => !g.owner));
  const share = (r) => {
    if (r.claim.startsWith("competing")) return "competing claims";
    return r.lanes > 0 ? `${r.lanes} of ${size(d.lanes)}` : "standing by";
  };
  return d.relays.length > 0 && [
    h("h3", {}, "Relays"),
    table(`Relays of ${d.name}`, d.relays, [
      ["Host", (r) => [r.host, " ", r.instance === d.instance && badge("this relay")]],
      ["Instance", (r) => code(r.instance)],
      ["Version", (r) => r.version],
      d.relays.some((r) => r.read) && ["Reads by", (r) => r.read],
      ["Running for", (r) => duration(r.started_seconds), "number"],
      ["Lanes", share, "number"],
    ]),
    free > 0 && !d.relays[0].claim.startsWith("competing") && quiet(`Without an owner just now: ${plural(free, "lane")}.`),
    d.wakeup && quiet(`This relay is woken by: ${d.wakeup}`),
  ];
}
