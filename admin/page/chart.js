// Age, backlog and throughput: each as it is now, and over the time that the relay remembers.

import { h, svg } from "./dom.js";
import { count, duration, number } from "./format.js";

const [width, height] = [300, 56];
// There is a sample each minute. Where some are missing the line is broken.
const gap = 150_000;

export function charts(d, status) {
  const now = Date.parse(status.at);
  const series = (name) => d.history.map((p) => ({ at: Date.parse(p.at), value: p[name] }));
  const totals = series("delivered_total");
  const rates = totals.slice(1).map(({ at, value }, i) => ({ at, value: (1000 * (value - totals[i].value)) / (at - totals[i].at) }));
  const perSecond = (n) => `${number(n)}/s`;
  const span = Math.max(now - (totals[0]?.at ?? now), 60_000);
  const chart = (title, current, points, spell) => {
    const peak = Math.max(0, ...points.map((p) => p.value));
    return h("figure", {},
      h("figcaption", {}, title, h("strong", {}, d.counted ? current || "–" : count())),
      plot(points, (at) => width * (1 - (now - at) / span), (value) => height * (1 - value / Math.max(peak, 1))),
      h("p", { class: "quiet axis" }, h("span", {}, `last ${duration(span / 1000)}`), h("span", {}, points.length > 0 ? `peak ${spell(peak)}` : "no samples yet")));
  };
  return h("div", { class: "charts" },
    chart("Age of the oldest event", duration(d.oldest_pending_seconds), series("oldest_pending_seconds"), duration),
    chart("Backlog", count(d.pending_events, d.estimated), series("pending_events"), number),
    chart("Delivered by this relay", rates.length > 0 && perSecond(rates.at(-1).value), rates, perSecond));
}

function plot(points, x, y) {
  const runs = [];
  points.forEach((p, i) => (i > 0 && p.at - points[i - 1].at <= gap ? runs.at(-1).push(p) : runs.push([p])));
  const line = (run) => `M${run.map((p) => `${x(p.at).toFixed(1)},${y(p.value).toFixed(1)}`).join("L")}h0`;
  const area = (run) => `${line(run)}V${height}H${x(run[0].at).toFixed(1)}Z`;
  return svg("svg", { viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: "none", "aria-hidden": true },
    svg("path", { class: "area", d: runs.map(area).join("") }),
    svg("path", { class: "line", d: runs.map(line).join("") }));
}
