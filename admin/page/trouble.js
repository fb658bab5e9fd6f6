// Held keys and the causes of dead letters. They read rows, so they are asked for only
// where the counts say that there are some, and less often than the counts.

import { actionButtons, eventButtons } from "./act.js";
import { get, outboxOf, session, topicScope } from "./api.js";
import { h } from "./dom.js";
import { count, number } from "./format.js";
import { badge, destinationName, eventLink, folded, keyLink, keyTitle, link, problem, quiet, table, time, topicName } from "./parts.js";

const keepFor = 30_000;
const mostSchemas = 3;

// A cancelled event is kept as a dead letter, but is no trouble.
export const failedEvents = (t) => t.dead_events - (t.cancelled_events ?? 0);

const kinds = [
  { route: "held", count: "held_events", ofTopic: (t) => t.held_events, title: "Keys with held events", draw: heldKeys },
  { route: "causes", count: "dead_events", ofTopic: failedEvents, title: "Dead letters by cause", draw: causes },
];

const known = new Map();

export const forgetDetails = () => known.forEach((part) => (part.readAt = 0));

// partsOf has one part for each kind of trouble, and schema, that a database has.
function partsOf(d) {
  if (!outboxOf(d.name)) return [];
  return kinds.flatMap((kind) => {
    const schemas = new Set(d.topics.filter((t) => kind.ofTopic(t) > 0).map((t) => topicScope(d.name, t.topic).schema));
    return [...schemas].slice(0, mostSchemas).map((schema) => {
      const key = JSON.stringify([kind.route, d.name, schema]);
      if (!known.has(key)) known.set(key, { ...kind, scope: { database: d.name, schema }, readAt: 0 });
      return known.get(key);
    });
  });
}

addEventListener("hashchange", () => known.clear());

// A part that is no longer needed is forgotten, or it would appear in the next incident.
export function readDetails(databases) {
  const needed = databases.flatMap(partsOf);
  known.forEach((part, key) => needed.includes(part) || known.delete(key));
  return Promise.all(databases.flatMap((d) => partsOf(d).map((part) => read(part, d[part.count]))));
}

// Fewer events than at the last reading: somebody has acted, and wants to see it.
async function read(part, events) {
  await part.reading;
  if (Date.now() - part.readAt > keepFor || events < part.events) {
    Object.assign(part, { readAt: Date.now(), events, reading: get(part.route, part.scope).catch((error) => error) });
  }
  part.answer = await part.reading;
}

export function details(d) {
  return partsOf(d).map(({ title, scope, answer, draw }) => h("div", {},
    h("h3", {}, title, scope.schema && ` in schema ${scope.schema}`),
    answer instanceof Error ? problem(answer) : answer ? draw(scope, answer) : quiet("Loading…")));
}

function heldKeys(scope, { events, more }) {
  const all = link("events", { ...scope, state: "held" }, "All held events");
  if (events.length === 0) return quiet("No failed event was found among the held events. ", all);
  return [
    table("Keys with held events", events, [
      ["Failed event", (e) => eventLink(scope, e), "tight"],
      ["Topic", topicName],
      [keyTitle(), (e) => keyLink(scope, e)],
      events.some((e) => e.destination?.host) && ["Destination", (e) => destinationName(e.destination)],
      ["Cause", (e) => [badge(e.held), " ", e.cause], "wide"],
      ["Attempts", (e) => number(e.attempts), "number"],
      session.actions && ["Action", (e) => eventButtons(scope, e), "actions"],
    ]),
    more && quiet("There are more. ", all),
  ];
}

function causes(scope, { causes, other_events: others, more }) {
  const filter = (c) => ({ ...scope, topic: c.topic, branch: c.branch, literal: true, class: c.cause_class, whole_cause: c.cause_hash });
  const draw = (some) => table("Dead letters by cause", some, [
    ["Topic", topicName],
    ["Cause", (c) => [badge(c.cause_class), " ", c.cause], "wide"],
    ["Latest", (c) => time(c.last_at), "tight"],
    ["Events", (c) => link("events", { ...filter(c), state: "dead" }, count(c.events, more)), "number"],
    session.actions && ["Action", (c) => actionButtons(["dead retry", "dead discard"], filter(c), `dead letters of ${topicName(c)}`), "actions"],
  ]);
  const grouped = causes.reduce((sum, c) => sum + c.events, others);
  return [
    folded(causes, 5, draw),
    others > 0 && quiet(link("events", { ...scope, state: "dead" }, `${count(others, more)} dead letters`), " have rarer causes."),
    more && quiet(`The groups count only the newest ${number(grouped)} dead letters. A button also takes the older ones of its cause.`),
  ];
}
