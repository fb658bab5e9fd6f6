// Helpers for tests. They return plain objects, so the matchers of Vitest and Jest apply.
import { inspect, isDeepStrictEqual } from "node:util";
import { contentTypeJson, type Row } from "./event.js";
import { type Names, tablesOf } from "./names.js";
import { record } from "./outbox.js";
import { bufferOf, type Key } from "./rules.js";
import type { DialectOption } from "./session.js";

export { assertJob, assertNoJob, type JobMatch, type WrittenJob, writtenJobs } from "./testing-jobs.js";
export { deliver, type DeliverOptions, received } from "./deliver.js";
export { recordEvents } from "./recording.js";

/** An event as it was written. */
export interface WrittenEvent extends Omit<Row, "headers" | "subjectVersion"> {
  headers: Record<string, string>;
  subjectVersion: bigint | null;
  /** The parsed payload, or `undefined` if it is not JSON. */
  json: unknown;
}

function writtenOf(row: Row): WrittenEvent {
  let json: unknown;
  try {
    json = JSON.parse(row.payload?.toString() ?? "");
  } catch {
    json = undefined;
  }
  return { ...row, headers: row.headers ?? {}, subjectVersion: row.subjectVersion === null ? null : BigInt(row.subjectVersion), json };
}

/** The fields that an event must have. Each is compared as a whole. */
export type Match = Partial<Omit<WrittenEvent, "key">> & { key?: Key };

/** Throws unless an event matches, and returns the first that does. */
export function assertWritten(events: readonly WrittenEvent[], match: Match = {}): WrittenEvent {
  const found = find(events, match);
  if (!found) throw mismatch("no written event matches", events, match);
  return found;
}

/** Throws if an event matches. */
export function assertNotWritten(events: readonly WrittenEvent[], match: Match = {}): void {
  if (find(events, match)) throw mismatch("a written event matches", events, match);
}

function find(events: readonly WrittenEvent[], match: Match): WrittenEvent | undefined {
  if ("then" in events) throw new TypeError("the events are a promise (hint: await it)");
  return events.find((event) => Object.entries(match).every(([name, want]) => {
    if (!(name in event)) throw new TypeError(`an event has no field "${name}"`);
    return isDeepStrictEqual(event[name as keyof WrittenEvent], name === "key" ? String(want) : want);
  }));
}

function mismatch(problem: string, events: readonly WrittenEvent[], match: Match): Error {
  const shown = events.map(({ topic, key, type, headers, json, payload }) => ({ topic, key, type, headers, ...(json === undefined ? { payload } : { json }) }));
  return new Error(`${problem} ${inspect(match, { depth: 5 })} among ${inspect(shown, { depth: 6, maxArrayLength: 20 })}`);
}

/** Collects events in a test that has no database. They are validated as in a real write. */
export class Recorder {
  /** The events so far, in their order. */
  readonly events: WrittenEvent[] = [];

  /** Returns a stand-in for a transaction of any driver. `methods` are stubs for the code's own queries. */
  transaction<Tx>(methods: object = {}): Tx {
    const collect = (rows: Row[]) => {
      for (const row of rows) this.events.push(writtenOf(row));
    };
    return Object.assign(Object.create(methods) as object, { [record]: collect }) as Tx;
  }
}

/** A collection of MongoDB's driver, such as `db.collection("outbox")`. */
interface Collection {
  find(filter: object, options: object): { toArray(): Promise<object[]> };
}

interface EventDocument {
  event_id: { toString(): string };
  topic: string;
  key?: string;
  type?: string;
  payload?: { value(): Uint8Array } | string | null;
  content_type?: string;
  headers?: Record<string, string>;
  schema_version?: number;
  subject_version?: { toString(): string };
  available_at?: Date;
}

/** Reads the events that wait in an outbox collection of MongoDB, in their order. Uncommitted events need their `session`. */
export async function writtenDocuments(outbox: Collection, session?: object): Promise<WrittenEvent[]> {
  const documents = (await outbox.find({}, { sort: { seq: 1 }, promoteBuffers: false, session }).toArray()) as EventDocument[];
  return documents.map(({ payload, ...document }) => writtenOf({
    id: document.event_id.toString(),
    topic: document.topic,
    key: document.key ?? "",
    type: document.type ?? null,
    payload: payload == null ? null : Buffer.from(typeof payload === "string" ? payload : payload.value()),
    contentType: document.content_type ?? contentTypeJson,
    headers: document.headers ?? null,
    schemaVersion: document.schema_version == null ? null : Number(document.schema_version),
    subjectVersion: document.subject_version?.toString() ?? null,
    availableAt: document.available_at ?? null,
  }));
}

/**
 * Reads the events that wait in the outbox table, in their order. `query` runs SQL on a pool or
 * in a transaction, and returns the driver's result, as in `(sql) => pool.query(sql)`.
 */
export async function writtenEvents(query: (sql: string) => unknown, options: Names & DialectOption = {}): Promise<WrittenEvent[]> {
  const { dialect = "postgres" } = options;
  // Drivers each have their own types for UUIDs, JSON, times and 64-bit numbers, so these are read as text.
  const text = (sql: string, name: string) => `CAST(${sql} AS ${dialect === "mysql" ? "BINARY" : "text"}) AS ${name}`;
  const milliseconds = {
    postgres: "floor(extract(epoch FROM o.available_at) * 1000)",
    mysql: "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.available_at) DIV 1000",
    sqlite: "o.available_at",
  }[dialect];
  const columns = [
    text("o.event_id", "uuid"), text("o.topic", "topic"), text("o.key", "subject"), text("o.type", "type"), text("o.content_type", "media"),
    text("o.headers", "headers"), text("o.schema_version", "layout"), text("o.subject_version", "version"), text(milliseconds, "due"),
  ];
  const result = await query(`SELECT ${columns.join(", ")}, o.payload FROM ${tablesOf(dialect, options).outbox} o ORDER BY o.id`);
  const rows: unknown = Array.isArray(result) ? (Array.isArray(result[0]) ? result[0] : result) : (result as { rows: unknown }).rows;
  return Array.from(rows as Record<string, string | Uint8Array | null>[], (row) => {
    const get = (name: string) => {
      const value = row[name] ?? null;
      return value === null || typeof value === "string" ? value : bufferOf(value).toString();
    };
    const [layout, due] = [get("layout"), get("due")];
    return writtenOf({
      id: get("uuid") ?? "",
      topic: get("topic") ?? "",
      key: get("subject") ?? "",
      type: get("type"),
      payload: row.payload == null ? null : Buffer.from(row.payload),
      contentType: get("media") ?? "",
      headers: JSON.parse(get("headers") ?? "null") as Row["headers"],
      schemaVersion: layout === null ? null : Number(layout),
      subjectVersion: get("version"),
      availableAt: due === null ? null : new Date(Number(due)),
    });
  });
}
