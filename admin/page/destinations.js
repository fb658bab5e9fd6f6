// The table of the URLs whose events fail, wait for an outage or a pause, or are dead letters.

import { actionButtons, pauseButton } from "./act.js";
import { session } from "./api.js";
import { h } from "./dom.js";
import { count, plural } from "./format.js";
import { badge, destinationName, field, folded, link, quiet, searchForm, table } from "./parts.js";

/**
 * @typedef {{ broker?: string, name: string, host: string, schema?: string, state: string, cause?: string,
 *   host_pause?: string, pending_events: number, dead_events: number }} Endpoint
 */
/** @typedef {{ name: string, destinations?: Endpoint[], more_destinations?: number, destinations_partial?: boolean }} Database */
/** @typedef {[title: string, cell: (e: Endpoint) => unknown, className?: string]} Column */

/**
 * @param {Database} d
 * @returns {unknown[]}
 */
export function destinations(d) {
  if (!d.destinations) return [];
  /** @type {(e: Endpoint) => { database: string, schema?: string }} */
  const scope = (e) => ({ database: d.name, schema: e.schema });
  /** @type {(state: "pending" | "dead") => (e: Endpoint) => unknown} */
  const counts = (state) => (e) => {
    const n = e[`${state}_events`];
    const text = count(n, d.destinations_partial);
    return n > 0 ? link("events", { ...scope(e), destination: e.name, state }, text) : text;
  };
  /** @type {(e: Endpoint) => unknown[]} */
  const controls = (e) => [
    e.dead_events > 0 && actionButtons(["dead retry"], { ...scope(e), destination: e.name }, `dead letters of ${e.host}, ${e.name}`),
    pauseButton(e.state === "paused" ? "resume" : "pause", { ...scope(e), kind: "destination", name: e.host_pause ?? e.name }),
  ];
  /** @type {Column[]} */
  const columns = [
    ["Destination", destinationName],
    ["Cause", (e) => [badge(e.state), " ", e.cause], "wide"],
    ["Pending", counts("pending"), "number"],
    ["Dead", counts("dead"), "number"],
  ];
  if (/** @type {{ actions?: boolean }} */ (session).actions) columns.push(["Action", controls, "actions"]);
  return [
    h("h3", {}, "Destinations with trouble"),
    folded(d.destinations, 5, (/** @type {Endpoint[]} */ some) => table("Destinations with trouble", some, columns)),
    d.more_destinations && [
      quiet(`Not shown: ${plural(d.more_destinations, "destination")} with fewer events.`),
      searchForm("events", { ...scope(d.destinations[0]), state: "pending" }, "Find", field("Name, URL or host", "destination", "", { required: true })),
    ],
    d.destinations_partial && quiet("Only some of the events and outages were read, so there may be more."),
  ];
}
