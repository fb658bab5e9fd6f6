// Whatever changes something does so in a dialog: preview, confirmation, account.

import { get, post, scopeOf, session } from "./api.js";
import { h, show, update } from "./dom.js";
import { capital, number, plural } from "./format.js";
import { button, code, facts, field, folded, form, problem, quiet, refresh, row, shortID, table } from "./parts.js";

const actions = {
  retry: { verb: "Retry", noun: "failed event", effect: "Each gets one more try, now. Its key keeps its order." },
  skip: { verb: "Skip", noun: "failed event", effect: "It becomes a dead letter, and the later events of its key go on without it." },
  "dead retry": { verb: "Retry", noun: "dead letter", paced: true, effect: "Each is queued again under its id. Later events of its key may have arrived before it." },
  "dead discard": { verb: "Discard", noun: "dead letter", final: true, effect: "Each is removed and never delivered." },
};

export const isPageAction = (action) => action in actions;

// what names the events for a screen reader, which reads a button without its row.
export function actionButtons(names, filter, what) {
  return session.actions && names.map((action) => {
    const { verb } = actions[action];
    return button(`${verb}…`, () => operate({ ...filter, action }), { "aria-label": `${verb} ${what}` });
  });
}

export function eventButtons(scope, e) {
  const names = { dead: ["dead retry", "dead discard"], retry: ["retry", "skip"], blocked: ["retry", "skip"] }[e.held ?? e.state];
  return names && actionButtons(names, { ...scope, id: e.event_id }, `event ${e.event_id}`);
}

const pauseEffects = {
  pause: "Every relay leaves its events in the outbox until it is resumed. Writers notice nothing.",
  resume: "What has waited is sent, beginning within half a minute.",
};

export function pauseButton(route, { kind, name, ...scope }) {
  const title = `${capital(route)} ${kind} ${name}`;
  const open = () => confirm(route, title, pauseEffects[route], { ...scopeOf(scope), kind, name });
  return session.actions && button(`${capital(route)}…`, open, { "aria-label": title });
}

export const pause = (target) => confirm("pause", `Pause ${target.kind} ${target.name}`, pauseEffects.pause, target);

// confirm is the dialog of a change that needs no preview.
export function confirm(route, title, effect, params) {
  const dialog = openDialog();
  draw(dialog, `${title}?`, h("p", {}, effect), facts(place(params)),
    confirmation(dialog, capital(route), { paced: route === "continue" }, async (body) => {
      await post(route, params, body);
      dialog.close();
    }));
}

async function operate(params) {
  const action = actions[params.action];
  const dialog = openDialog();
  draw(dialog, "Preview", quiet("Searching. Nothing is changed yet."), closer(dialog));
  try {
    const { plan, digest, until = params.until } = await post("preview", params);
    if (plan.total === 0) return draw(dialog, "Nothing to do", quiet(`No ${action.noun} matches any more.`), closer(dialog));
    const title = `${action.verb} ${plural(plan.total, action.noun)}`;
    draw(dialog, `${title}?`, h("p", {}, action.effect), preview(plan, params),
      confirmation(dialog, title, action, async (body) => {
        const operation = await post("start", { ...params, until }, { ...body, digest });
        follow(dialog, title, scopeOf(params), operation, body.by);
      }));
  } catch (error) {
    draw(dialog, "No preview", problem(error), closer(dialog));
  }
}

const place = ({ database, schema }) => [["Database", database], ["Schema", schema]];

function preview(plan, params) {
  const sample = (some) => table("Some of the events", some, [["Event", shortID, "tight"], ["Cause", (e) => e.cause]]);
  return [
    facts([
      ...place(params),
      ["Selection", code(plan.selection)],
      ["Topics", Object.entries(plan.topics).map(([topic, n]) => `${topic} (${number(n)})`).join(", ")],
      ["Left out", plan.payload_omitted && `${number(plan.payload_omitted)} whose payload is gone`],
    ]),
    folded(plan.sample, 3, sample),
  ];
}

function confirmation(dialog, label, { final, paced }, send) {
  const errors = h("div", { role: "alert" });
  let sending = false;
  const submit = async ({ by, reason, rate }) => {
    if (sending) return;
    sending = true;
    if (by) localStorage.setItem("postrider.by", by);
    show(errors, quiet("Sending…"));
    await send({ by, reason, rate: rate && Number(rate) }).catch((error) => show(errors, problem(error)));
    sending = false;
  };
  return form(submit,
    !session.user && field("Your name", "by", localStorage.getItem("postrider.by"), { required: true, maxlength: 60 }),
    field("Reason, for the audit", "reason", "", { maxlength: 160 }),
    paced && field("Events a second", "rate", 1000, { type: "number", required: true, min: 1, max: 65535 }),
    final && h("label", { class: "check" }, h("input", { type: "checkbox", required: true }), "I know that this cannot be undone"),
    errors,
    row(h("button", { class: final ? "primary bad" : "primary" }, label), button("Cancel", () => dialog.close())));
}

export const account = (op) => `${number(op.done)} done, ${number(op.missed)} missed, ${number(op.left)} left`;

// follow shows an operation's progress. It runs in the relay, also when the dialog is closed.
async function follow(dialog, title, scope, op, by) {
  const about = { ...scope, operation: op.id };
  const [progress, errors] = [h("div", { role: "status" }), h("div", { role: "alert" })];
  const failed = (error) => update(errors, problem(error));
  const abort = button("Abort", () => post("abort", about, { by }).catch(failed));
  draw(dialog, title, progress, errors, row(button("Close", () => dialog.close()), abort));
  while (dialog.open) {
    update(progress,
      h("progress", { max: op.total, value: op.total - op.left, "aria-label": "Progress" }),
      h("p", {}, `Operation ${op.id} ${op.state}: ${account(op)}.`),
      op.missed > 0 && quiet("Missed events had moved on meanwhile, and were left alone."),
      op.state === "running" && quiet("It goes on if you close this. Activity lists it."));
    if (op.state !== "running") return abort.remove();
    await new Promise((done) => setTimeout(done, 500));
    op = (await get("operation", about).catch(failed)) ?? op;
  }
}

function openDialog() {
  const onclose = () => {
    dialog.remove();
    refresh();
  };
  const dialog = h("dialog", { "aria-labelledby": "dialog-title", onclose });
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

// The title gets the focus: Enter, pressed once too often, must confirm nothing.
function draw(dialog, title, ...content) {
  show(dialog, h("h2", { id: "dialog-title", tabindex: -1 }, title), content);
  dialog.firstChild.focus();
}

const closer = (dialog) => row(button("Close", () => dialog.close()));
