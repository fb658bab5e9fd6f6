// The application for sdk/vectors/handlers.json. The Go package handlercases describes it.
import { NeverRetryError, RetryLaterError } from "postrider";
import { byType, drainRelay, startRelay } from "postrider/relay";

const [url, ...given] = process.argv.slice(2);
const errors = { error: class OrderError extends Error {}, retry_later: RetryLaterError, never_retry: NeverRetryError };
const codes = { refused: "ECONNREFUSED", slow_query: "57014" };
let running = 0;

async function handler(event) {
  const body = JSON.stringify({
    ...event, payload: String(event.payload), content_type: event.contentType, schema_version: event.schemaVersion,
    subject_version: Number(event.subjectVersion), subjectVersion: undefined, last_attempt: event.lastAttempt,
  });
  running++;
  const action = await (await globalThis.fetch(url, { method: "POST", body })).text();
  running--;
  if (errors[action]) throw new errors[action]();
  if (codes[action]) throw Object.assign(new Error(action), { code: codes[action] });
}

const options = given.map((argument) => {
  const [name, value] = argument.split(/=(.*)/);
  return [name.replace(/_(.)/g, (_, letter) => letter.toUpperCase()), /^\d+$/.test(value) ? Number(value) : value];
});
const { drain, types, ...settings } = { handler, ...Object.fromEntries(options) };
if (types) {
  const rules = types.split(",");
  const handled = rules.filter((rule) => !rule.startsWith("-")).map((rule) => [rule, handler]);
  const ignore = rules.filter((rule) => rule.startsWith("-")).map((rule) => rule.slice(1));
  settings.handler = byType(Object.fromEntries(handled), { ignore });
}
if (drain === undefined) {
  const relay = await startRelay(settings);
  process.once("SIGTERM", () => relay.stop().then(() => process.exit()));
  console.log("application started");
} else {
  const report = await drainRelay({ ...settings, timeLimit: drain || undefined });
  console.log(`report: ${report.delivered} ${report.dropped} ${report.dead}`);
  for (const { database, what, why } of report.left) console.log(`left: ${database}: ${what}: ${why}`);
  if (running > 0) process.exit(); // Otherwise nothing may keep the process alive.
}
