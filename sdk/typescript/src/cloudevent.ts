// Decodes the formats "cloudevents" and "structured". The twin of Go's wire.Decode.
import { ForeignMessageError } from "./errors.js";
import { maxInt32, maxInt64 } from "./rules.js";

/** An event as a consumer receives it. A value that the message lacks is empty or zero. */
export interface ReceivedEvent {
  /** The same in every delivery of the event. */
  id: string;
  source: string;
  /** The topic, subject or queue from which `postrider consume` has read the event. Other messages name none. */
  topic?: string;
  /** The event's type, or its topic if the writer gave no type. */
  type: string;
  key: string;
  contentType: string;
  /** The bytes that were written. `null` is a tombstone. */
  payload: Buffer | null;
  /** The writer's headers, with `traceparent` and `tracestate`. */
  headers: Record<string, string>;
  schemaVersion: number;
  subjectVersion: bigint;
  created: Date | null;
  /** 0 in a first delivery, and raised by each replay. */
  generation: number;
  /** The same as `generation`. */
  replay: number;
  /** Parses the payload. Returns `null` for a tombstone. */
  json(): unknown;
}

/** An event as the handler of `startRelay` receives it. */
export interface RelayedEvent extends ReceivedEvent {
  /** The writer's topic, or the destination if a route names one. */
  topic: string;
  /** The number of this attempt, from 1. A relay always sets it. */
  attempt?: number;
  /** Whether the relay gives the event up if this attempt fails. A relay always sets it. */
  lastAttempt?: boolean;
}

export type Fields = Map<string, string>;

const attributes = new Set(
  ["specversion", "id", "source", "type", "subject", "time", "traceparent", "tracestate", "generation", "dataschemaversion", "subjectversion", "outboxtopic"]
    .map((name) => `ce-${name}`),
);
const modeHeader = "postrider-content-mode";

/** Decodes a message whose headers are plain text, with the attributes under `ce-`. */
export function decode(all: Fields, contentType: string, body: Buffer): ReceivedEvent {
  const known: Fields = new Map();
  const headers: Fields = new Map();
  for (const [name, value] of all) {
    if (attributes.has(name.toLowerCase())) known.set(name.toLowerCase(), value);
    else headers.set(name, value);
  }
  if (/^\s*application\/cloudevents\+json\s*(;|$)/i.test(contentType)) {
    // The body may also be the writer's own CloudEvent. The headers then describe another event.
    const binary = ["ce-specversion", "ce-id", "ce-source", "ce-type"].every((name) => known.has(name)) && all.get(modeHeader) !== "structured";
    try {
      const event = decodeEnvelope(new Map(headers), body);
      if (!binary || repeats(known, event)) return event;
    } catch (error) {
      if (!binary) throw error;
    }
  }
  return eventOf(known, headers, contentType, body.length === 0 && contentType === "" ? null : body);
}

function repeats(known: Fields, event: ReceivedEvent): boolean {
  const created = timeOf(known.get("ce-time"));
  return known.get("ce-id") === event.id && known.get("ce-source") === event.source && known.get("ce-type") === event.type &&
    (known.get("ce-subject") ?? event.key) === event.key && (!created || created.getTime() === event.created?.getTime());
}

function eventOf(known: Fields, headers: Fields, contentType: string, payload: Buffer | null): ReceivedEvent {
  const id = known.get("ce-id");
  if (known.get("ce-specversion") !== "1.0" || !id) throw new ForeignMessageError("specversion or id is missing or wrong");
  for (const name of ["traceparent", "tracestate"]) {
    const value = known.get(`ce-${name}`);
    if (value !== undefined && !headers.get(name)) headers.set(name, value);
  }
  const generation = Number(integerOf(known.get("ce-generation"), maxInt32));
  const topic = headers.get("postrider-topic");
  return {
    id,
    source: known.get("ce-source") ?? "",
    ...(topic !== undefined && { topic }),
    type: known.get("ce-type") ?? "",
    key: known.get("ce-subject") ?? "",
    contentType,
    payload,
    headers: Object.fromEntries(headers),
    schemaVersion: Number(integerOf(known.get("ce-dataschemaversion"), maxInt32)),
    subjectVersion: integerOf(known.get("ce-subjectversion"), maxInt64),
    created: timeOf(known.get("ce-time")),
    generation,
    replay: generation,
    json: () => (payload ? (JSON.parse(payload.toString()) as unknown) : null),
  };
}

function integerOf(text: string | undefined, max: bigint): bigint {
  const n = text !== undefined && /^[+-]?\d{1,40}$/.test(text) ? BigInt(text) : 0n;
  return n > max || n < -max - 1n ? 0n : n;
}

function timeOf(text = ""): Date | null {
  const time = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/.test(text) ? Date.parse(text) : NaN;
  return Number.isNaN(time) ? null : new Date(time);
}

function decodeEnvelope(headers: Fields, body: Buffer): ReceivedEvent {
  if (headers.get(modeHeader) === "structured") headers.delete(modeHeader);
  const known: Fields = new Map();
  let contentType = "";
  let payload: Buffer | null = null;
  for (const [name, raw] of membersOf(body)) {
    if (name === "data") {
      payload = raw;
      continue;
    }
    const source = raw.toString().trim();
    const value: unknown = JSON.parse(source);
    if (name === "data_base64" || name === "datacontenttype") {
      if (value !== null && typeof value !== "string") throw new ForeignMessageError(`${name} is not a string`);
      if (name === "data_base64") payload = fromBase64(value ?? "");
      else contentType = value ?? contentType;
    } else if (typeof value !== "object") {
      const text = typeof value === "string" ? value : source; // A double cannot hold every version.
      const attribute = `ce-${name.toLowerCase()}`;
      if (attributes.has(attribute)) known.set(attribute, text);
      else headers.set(`ce-${name}`, text);
    }
  }
  return eventOf(known, headers, contentType, payload);
}

/** Cuts a JSON object into its members. Parsing "data" and encoding it again would alter it. */
function membersOf(body: Buffer): [name: string, raw: Buffer][] {
  const text = body.toString("latin1"); // One character for each byte, so offsets fit both.
  parseObject(text, "the envelope");
  const members: [string, Buffer][] = [];
  for (let i = 0, depth = 0, start = 0, colon = 0; i < text.length; i++) {
    const c = text[i];
    if (c === '"') {
      for (i++; text[i] !== '"'; i++) if (text[i] === "\\") i++;
    } else if (c === "{" || c === "[") {
      if (depth++ === 0) start = i + 1;
    } else if (depth === 1 && c === ":") {
      colon = i;
    } else if (depth === 1 && (c === "," || c === "}")) {
      if (colon > start) members.push([JSON.parse(body.toString("utf8", start, colon)) as string, body.subarray(colon + 1, i)]);
      start = i + 1;
    } else if (c === "}" || c === "]") {
      depth--;
    }
  }
  return members;
}

export function parseObject(text: string, what: string): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(text);
    if (typeof value === "object" && value !== null && !Array.isArray(value)) return value as Record<string, unknown>;
  } catch {
    // The parser's error is dropped, because it quotes the message.
  }
  throw new ForeignMessageError(`${what} is not a JSON object`);
}

/** Buffer.from alone skips what is not base64, and would deliver a damaged payload. */
export function fromBase64(text: string): Buffer {
  const compact = text.replace(/[\r\n]/g, "");
  if (compact.length % 4 !== 0 || !/^[A-Za-z\d+/]*={0,2}$/.test(compact)) throw new ForeignMessageError("the payload is not in base64");
  return Buffer.from(compact, "base64");
}
