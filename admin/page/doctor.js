// The findings of doctor. The checks run when the view is opened, and change nothing.

import { h } from "./dom.js";
import { button, card, finding, heading, problem, quiet, refresh } from "./parts.js";

export async function* doctor(_, read) {
  const title = () => h("div", { class: "row spread" }, heading("Doctor"), button("Check again", refresh));
  yield [title(), quiet("Loading…")];
  yield [title(), await read("doctor").then(({ checkups }) => checkups.map(checkup), problem)];
}

function checkup({ subject, findings, checked }) {
  const lines = findings?.map((f) => finding(f.severity, { text: f.problem, hint: f.hint }));
  return card(subject,
    lines ? h("ul", { class: "findings" }, lines) : h("p", {}, "No problems were found."),
    checked && quiet(`Checked: ${checked.join(", ")}.`));
}
