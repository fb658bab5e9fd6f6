import { type Problem, ValidationError } from "./errors.js";
import { newId } from "./id.js";
import type { Names } from "./names.js";
import {
  bufferOf, headerProblem, type Key, keyProblem, kindOf, lineProblem, maxInt32, maxInt64, requiredProblem, textProblem, tooLong, versionProblem,
} from "./rules.js";
import { activeTrace } from "./trace.js";
import { warn, warnOfUnknownFields, warnOfUnknownOptions } from "./warnings.js";

/** What an application announces. `K` is the type of its key. */
export interface OutboxEvent<K extends Key = string> {
  /** The logical stream, 1 to 255 bytes. A route of the relay maps it to a broker. */
  topic: string;
  /** An object is stored as JSON, with each bigint as a string. A string or bytes are stored unchanged. `null` is a tombstone. */
  payload: object | string | Uint8Array | null;
  /** Events of one topic and key are delivered in order. At most 1,024 bytes. */
  key?: K | undefined;
  /** What happened, such as `order.placed`. At most 255 bytes. */
  type?: string | undefined;
  /** A UUID by which consumers recognize duplicates. Default a new one of version 7. */
  id?: string | undefined;
  /** The payload's media type. Default `application/json`. */
  contentType?: string | undefined;
  /** Sent with the event under their own names. */
  headers?: Readonly<Record<string, string>> | undefined;
  /** The version of the payload's schema. 0 means none. */
  schemaVersion?: number | undefined;
  /** The version of the entity after the change. 0 means none. */
  subjectVersion?: number | bigint | undefined;
  /** Schedules the event. Default at once. */
  availableAt?: Date | undefined;
}

/** Configures an `Outbox`. */
export interface OutboxOptions extends Names {
  /** The largest payload in bytes. Default 1 MiB. */
  maxPayload?: number;
  /** The largest sum of an event's header names and values in bytes. Default 32 KiB. */
  maxHeaders?: number;
  /** Returns trace headers, once for each write. Default those of the active OpenTelemetry span. */
  trace?: (() => Record<string, string> | undefined) | false;
}

/** An event as it is stored. */
export interface Row {
  id: string;
  topic: string;
  key: string;
  type: string | null;
  payload: Buffer | null;
  contentType: string;
  headers: Record<string, string> | null;
  schemaVersion: number | null;
  /** Digits, because drivers disagree on how to send a bigint. */
  subjectVersion: string | null;
  availableAt: Date | null;
}

export const contentTypeJson = "application/json";

/** Where `recordEvents` puts its function. A test runner can load this module more than once. */
export const tap = Symbol.for("postrider.tap");

export interface Tapped {
  [tap]?: (rows: Row[]) => void;
}

type Entries = [string, string][];

/** Returns a function that validates events and completes them to rows. */
export function completer(options: OutboxOptions): (events: readonly OutboxEvent<Key>[]) => Row[] {
  warnOfUnknownOptions(options);
  const maxPayload = limit("maxPayload", options.maxPayload, 1 << 20);
  const maxHeaders = limit("maxHeaders", options.maxHeaders, 32 << 10);
  const hook = options.trace ?? activeTrace;
  return (events) => {
    const trace = hook ? traceOf(hook) : undefined;
    const rows: Row[] = [];
    for (const event of events) {
      const row = rowOf(rows.length, event, maxPayload);
      if (event.headers != null || trace) {
        const headers = withTrace(headersOf(rows.length, event.headers ?? {}, maxHeaders), trace ?? [], maxHeaders);
        if (headers.length > 0) row.headers = Object.fromEntries(headers);
      }
      rows.push(row);
    }
    (globalThis as Tapped)[tap]?.(rows);
    return rows;
  };
}

function limit(name: string, given: number | undefined, standard: number): number {
  if (given !== undefined && !(given >= 0)) throw new RangeError(`${name} ${given}: not a number of bytes`);
  return given || standard;
}

function check(index: number, field: string, problem: Problem | undefined, header?: string): void {
  if (problem) throw new ValidationError(index, field, problem, header);
}

const uuid = /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/i;
const zeroId = "00000000-0000-0000-0000-000000000000";
const accidentalKeys = new Set<unknown>(["undefined", "null", "NaN", "[object Object]", "[object Promise]"]);

function rowOf(index: number, event: OutboxEvent<Key>, maxPayload: number): Row {
  const { id, topic, key, type, contentType, schemaVersion, subjectVersion, availableAt } = event;
  warnOfUnknownFields(event);
  if (id != null && !uuid.test(id)) check(index, "event_id", ["malformed", "not a uuid of 36 characters"]);
  check(index, "topic", requiredProblem(topic, 255));
  if (key != null) check(index, "key", keyProblem(key, 1024));
  if (accidentalKeys.has(key)) warn(`an event has the key "${key}" (hint: save or await the entity first, and pass its id)`);
  if (type != null) check(index, "type", textProblem(type, 255) ?? lineProblem(type));
  const payload = payloadOf(index, event.payload);
  if (payload && payload.length > maxPayload) check(index, "payload", tooLong(payload.length, maxPayload));
  if (contentType != null) check(index, "content_type", textProblem(contentType, 255) ?? lineProblem(contentType));
  if (schemaVersion != null) check(index, "schema_version", versionProblem(schemaVersion, maxInt32));
  if (subjectVersion != null) check(index, "subject_version", versionProblem(subjectVersion, maxInt64));
  if (availableAt != null) check(index, "available_at", timeProblem(availableAt));
  return {
    id: id == null || id === zeroId ? newId() : id.toLowerCase(),
    topic,
    key: String(key ?? ""),
    type: type || null,
    payload,
    contentType: contentType || contentTypeJson,
    headers: null,
    schemaVersion: schemaVersion ? Number(schemaVersion) : null,
    subjectVersion: subjectVersion ? String(subjectVersion) : null,
    availableAt: availableAt ?? null,
  };
}

// As a JSON number, a bigint would lose digits in many consumers.
const quoteBigint = (_: string, value: unknown) => (typeof value === "bigint" ? String(value) : value);

function stringify(value: unknown): string {
  try {
    return JSON.stringify(value); // This is faster without a replacer, and most payloads need none.
  } catch {
    return JSON.stringify(value, quoteBigint);
  }
}

function payloadOf(index: number, payload: unknown): Buffer | null {
  if (payload === null) return null;
  if (typeof payload === "string") {
    if (!payload.isWellFormed()) check(index, "payload", ["not_utf8", "not UTF-8: contains a lone surrogate"]);
    return Buffer.from(payload);
  }
  // The bytes are copied, because a driver may send them after the caller has reused the buffer.
  if (ArrayBuffer.isView(payload)) return Buffer.from(bufferOf(payload));
  let json: string | undefined;
  let culprit: unknown = payload;
  try {
    json = stringify(payload);
    // JSON.stringify makes "{}" of a Promise, a Map, a Set and an ArrayBuffer. A replacer is slow, so it runs only then.
    if (json.includes("{}")) {
      JSON.stringify(payload, (name, value: unknown) => {
        if (kindOf(value) !== "Object" && !Array.isArray(value) && stringify(value) === "{}") [json, culprit] = [undefined, value];
        return quoteBigint(name, value);
      });
    }
  } catch {
    // The error is dropped, because it can quote the payload.
  }
  if (json === undefined) {
    throw new ValidationError(index, "payload", ["malformed", `${kindOf(culprit)} cannot be JSON (hint: look for a missing await or a cycle)`]);
  }
  return Buffer.from(json);
}

function timeProblem(time: Date): Problem | undefined {
  if (kindOf(time) !== "Date" || Number.isNaN(time.getTime())) return ["malformed", "not a valid Date"];
  const year = time.getUTCFullYear();
  return year < 1970 || year > 9999 ? ["out_of_range", `year ${year} is not between 1970 and 9999`] : undefined;
}

function sizeOf(headers: Entries): number {
  return headers.reduce((sum, [name, value]) => sum + Buffer.byteLength(name) + (typeof value === "string" ? Buffer.byteLength(value) : 0), 0);
}

function headersOf(index: number, given: Readonly<Record<string, string>>, maxHeaders: number): Entries {
  if (kindOf(given) !== "Object") check(index, "headers", ["malformed", "not a plain object"]);
  const headers = Object.entries(given);
  const size = sizeOf(headers);
  if (size > maxHeaders) check(index, "headers", tooLong(size, maxHeaders));
  const seen = new Set<string>();
  for (const [name, value] of headers) {
    check(index, "headers", headerProblem(name, value), name);
    if (seen.has(name.toLowerCase())) check(index, "headers", ["name_duplicate", "another header differs only in case"], name);
    seen.add(name.toLowerCase());
  }
  return headers;
}

// A trace never fails a business transaction: what is invalid or too large is left out.
function traceOf(hook: () => Record<string, string> | undefined): Entries | undefined {
  try {
    const headers = hook();
    return headers && Object.entries(headers).filter(([name, value]) => !headerProblem(name, value));
  } catch {
    return undefined;
  }
}

function withTrace(headers: Entries, trace: Entries, maxHeaders: number): Entries {
  const has = (name: string) => headers.some(([own]) => own.toLowerCase() === name.toLowerCase());
  if (trace.length === 0 || has("traceparent")) return headers; // The parts of two traces must not be mixed.
  const merged = [...headers, ...trace.filter(([name]) => !has(name))];
  return sizeOf(merged) > maxHeaders ? headers : merged;
}
