// The numbers on the tabs of the list of events, and the notes that qualify them.

import { h } from "./dom.js";
import { count } from "./format.js";
import { quiet } from "./parts.js";

/** @typedef {{ history: string, cancelled: number, counts: Record<string, { events: number, at_least?: boolean } | undefined> }} Counts */

/** @type {Record<string, string | undefined>} */
const historyNotes = {
  off: "No history is kept, because the retention is 0s. Events that are delivered now are not listed and cannot be replayed.",
  adopted: "These are the rows of the adopted table that are marked as sent. They are ordered by id, and they are not counted.",
};

/**
 * Returns the count for the tab of a state, or false if the count is unknown.
 * @param {Counts | undefined} answer
 * @param {string} state
 * @returns {Node | false}
 */
export function tabCount(answer, state) {
  const known = answer?.counts[state];
  if (!known) return false;
  const needsAttention = known.events > (state === "dead" ? answer.cancelled : 0) && ["held", "blocked", "dead"].includes(state);
  return h("span", { class: needsAttention ? "count warn" : "count" }, count(known.events, known.at_least));
}

/**
 * Returns the notes above the list of a state.
 * @param {Counts | undefined} answer
 * @param {string} state
 * @returns {unknown[]}
 */
export function countsNote(answer, state) {
  const note = answer && state === "delivered" && historyNotes[answer.history];
  return [note && quiet(note)];
}
