// Numbers and times as people read them. Times are in UTC, as the commands print them.

export const number = (n) => n.toLocaleString("en", { maximumFractionDigits: n < 10 ? 1 : 0 });
export const plural = (n, word) => `${number(n)} ${word}${n === 1 ? "" : "s"}`;
export const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);

export function duration(seconds) {
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  const spell = (large, small) => (small.startsWith("0") ? large : `${large} ${small}`);
  if (minutes < 1) return `${number(Math.max(seconds, 0))}s`;
  if (hours < 1) return spell(`${minutes}m`, `${Math.floor(seconds % 60)}s`);
  if (hours < 48) return spell(`${hours}h`, `${minutes % 60}m`);
  return spell(`${Math.floor(hours / 24)}d`, `${hours % 24}h`);
}

export const clock = (at) => `${new Date(at).toISOString().slice(11, 19)} UTC`;
export const moment = (at) => `${new Date(at).toISOString().slice(0, 10)} ${clock(at)}`;
