// Numbers and times as people read them. Times are in UTC, as the commands print them.

export const number = (n) => n.toLocaleString("en", { maximumFractionDigits: n < 10 ? 1 : 0 });
export const plural = (n, word) => `${number(n)} ${word}${n === 1 ? "" : "s"}`;
export const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);

// count shows every number that may be unknown, or whose counting may have stopped at a limit.
export const count = (n, atLeast) => (typeof n === "number" ? `${number(n)}${atLeast ? "+" : ""}` : "unknown");

// duration writes what the commands write, but less exactly below ten seconds.
export function duration(seconds) {
  if (seconds < 10) return `${number(Math.max(seconds, 0))}s`;
  const [s, hours] = [Math.round(seconds), Math.round(seconds / 3600)];
  if (s >= 2 * 86400) return `${Math.floor(hours / 24)}d${hours % 24}h`.replace("d0h", "d");
  return `${Math.floor(s / 3600)}h${Math.floor(s / 60) % 60}m${s % 60}s`.replace(/^0h(0m)?/, "").replace("h0m0s", "h").replace("m0s", "m");
}

export const clock = (at) => `${new Date(at).toISOString().slice(11, 19)} UTC`;
export const moment = (at) => `${new Date(at).toISOString().slice(0, 10)} ${clock(at)}`;
