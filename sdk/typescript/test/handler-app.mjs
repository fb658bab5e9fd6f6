// The application for sdk/vectors/handlers.json. The Go package handlercases describes it.
import { NeverRetryError, RetryLaterError } from "postrider";
import { startRelay } from "postrider/relay";

const [url, ...given] = process.argv.slice(2);
const errors = { error: Error, retry_later: RetryLaterError, never_retry: NeverRetryError };

async function handler(event) {
  const body = JSON.stringify({
    ...event, payload: String(event.payload), content_type: event.contentType, schema_version: event.schemaVersion,
    subject_version: Number(event.subjectVersion), subjectVersion: undefined,
  });
  const action = await (await globalThis.fetch(url, { method: "POST", body })).text();
  if (errors[action]) throw new errors[action]();
}

const options = given.map((argument) => {
  const [name, value] = argument.split(/=(.*)/);
  return [name.replace(/_(.)/g, (_, letter) => letter.toUpperCase()), /^\d+$/.test(value) ? Number(value) : value];
});
await startRelay({ handler, ...Object.fromEntries(options) });
console.log("application started");
