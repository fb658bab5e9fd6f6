// Fills in the backlog between the samples that a relay has taken.

/** @typedef {{ pending_events: number, oldest_pending_seconds: number }} Backlog */

/**
 * Returns the pending events and the age of the oldest at each step. The history knows only the events
 * that have been delivered since, and the relay has samples only now and then. Each step shows the
 * larger of the two values.
 * @param {Backlog[]} points the steps, from the history
 * @param {(Backlog & { ago: number })[]} samples the oldest first, each with its age in seconds
 * @param {number} step the length of a step in seconds
 * @returns {{ pending: number[], oldest: number[] }}
 */
export function backlogSeries(points, samples, step) {
  const pending = points.map((p) => p.pending_events);
  const oldest = points.map((p) => p.oldest_pending_seconds);
  let before = { at: -Infinity, pending: 0 };
  for (const sample of samples) {
    const at = points.length - 1 - Math.floor(sample.ago / step);
    // The backlog has grown evenly since the sample before, or since its oldest event was written if that
    // was later. How it has fallen is in the history.
    const written = at - sample.oldest_pending_seconds / step;
    const from = written > before.at ? { at: written, pending: 0 } : before;
    for (let i = at; i >= 0 && (i === at || i > written); i--) {
      if (i === at || i > from.at) {
        const grown = i === at ? 1 : (i - from.at) / (at - from.at);
        const estimate = Math.ceil(from.pending + grown * (sample.pending_events - from.pending));
        pending[i] = Math.max(pending[i], Math.min(estimate, sample.pending_events));
      }
      oldest[i] = Math.max(oldest[i], sample.oldest_pending_seconds - (at - i) * step);
    }
    before = { at, pending: sample.pending_events };
  }
  return { pending, oldest };
}
