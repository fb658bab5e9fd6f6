// Saves the events of a test run, in the format of `postrider write --jsonl`.
import { randomUUID } from "node:crypto";
import { appendFileSync, mkdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { type Row, tap, type Tapped } from "./event.js";

/**
 * Saves every event that is written from now on, committed or not, for `postrider catalog --jsonl`.
 *
 * Call it in one of the test runner's `setupFiles`. Each worker adds files, so remove the directory before a run.
 */
export function recordEvents(directory: string): void {
  const folder = resolve(directory);
  const file = join(folder, `${randomUUID()}.jsonl`);
  (globalThis as Tapped)[tap] = (rows) => {
    mkdirSync(folder, { recursive: true });
    appendFileSync(file, rows.map(lineOf).join(""));
  };
}

function lineOf(row: Row): string {
  const line = {
    topic: row.topic,
    key: row.key,
    type: row.type ?? "",
    schema_version: row.schemaVersion ?? 0,
    content_type: row.contentType,
    headers: row.headers ?? undefined,
    ...(row.payload === null ? { tombstone: true } : { payload_base64: row.payload.toString("base64") }),
  };
  return `${JSON.stringify(line)}\n`;
}
