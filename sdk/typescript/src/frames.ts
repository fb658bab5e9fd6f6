// The frames in which a relay sends events and gets their outcomes. See docs/internals/handler-stream.md.
import type { RelayedEvent } from "./cloudevent.js";

/** A frame from the relay. */
export type Frame =
  | { kind: "event"; call: string; event: RelayedEvent }
  | { kind: "timeout" | "recall"; call: string }
  | { kind: "output"; text: Buffer };

/** How a call has ended. The delay is in seconds. */
export interface Outcome {
  kind: "delivered" | "failed" | "retry_later" | "never_retry" | "unforwarded" | "aborted";
  class?: string;
  delay?: number;
  /** Says that a statement or the call itself has run out of time. */
  timeout?: boolean;
  /** Says that the error only looks like an outage. */
  guess?: boolean;
}

/** One entry of a table of handlers. */
export interface TypeRule {
  type: string;
  ignored: boolean;
}

/** A frame for the relay. */
export type Message =
  | { kind: "start"; concurrency: number; job_concurrency?: number | undefined; ahead: boolean; running: string[]; types?: TypeRule[] | undefined }
  | { kind: "stop" }
  | (Outcome & { call: string });

/** Thrown if the relay's output is not a stream of frames. The message does not quote it. */
export class BrokenFrameError extends Error {
  override readonly name = "BrokenFrameError";
  constructor(reason: string) {
    super(`the relay sent a broken frame: ${reason} (hint: a wrapper of the command must print nothing)`);
  }
}

const sizesBytes = 8;
const maxHead = 64 << 20;
const maxBody = 2 ** 31 - 1;

/** Cuts a relay's output into frames. */
export class FrameReader {
  // The chunks of a large frame are joined only once.
  #chunks: Buffer[] = [];
  #missing = sizesBytes;

  /** Reports whether a frame has arrived only in part. */
  get inFrame(): boolean {
    return this.#chunks.length > 0;
  }

  /** Yields the frames that a chunk completes. */
  *read(chunk: Buffer): Generator<Frame> {
    this.#chunks.push(chunk);
    this.#missing -= chunk.length;
    if (this.#missing > 0) return;
    const bytes = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks);
    let start = 0;
    let end = endOfFrame(bytes, start);
    while (end <= bytes.length) {
      const bodyAt = start + sizesBytes + bytes.readUInt32BE(start);
      // The body is copied, or an event that the application keeps would keep its whole chunk.
      yield frameOf(bytes.toString("utf8", start + sizesBytes, bodyAt), Buffer.from(bytes.subarray(bodyAt, end)));
      start = end;
      end = endOfFrame(bytes, start);
    }
    this.#chunks = start < bytes.length ? [bytes.subarray(start)] : [];
    this.#missing = end - bytes.length;
  }
}

/** Returns where a frame ends, or where its sizes end if those are not complete. */
function endOfFrame(bytes: Buffer, start: number): number {
  if (bytes.length < start + sizesBytes) return start + sizesBytes;
  const head = bytes.readUInt32BE(start);
  const body = bytes.readUInt32BE(start + 4);
  if (head > maxHead || body > maxBody) throw new BrokenFrameError("impossible sizes");
  return start + sizesBytes + head + body;
}

type Head = Record<string, unknown>;

function frameOf(text: string, body: Buffer): Frame {
  try {
    const head = JSON.parse(text) as Head;
    if (head.kind === "event") return { kind: "event", call: as("string", head.call), event: eventOf(head, body) };
    if (head.kind === "timeout" || head.kind === "recall") return { kind: head.kind, call: as("string", head.call) };
    if (head.kind === "output") return { kind: "output", text: body };
  } catch {
    // The parser's error is dropped, because it quotes the event.
  }
  throw new BrokenFrameError("its head is not the expected JSON");
}

function eventOf(head: Head, body: Buffer): RelayedEvent {
  const payload = as("boolean", head.tombstone) ? null : body;
  const created = as("string", head.created);
  const generation = as("number", head.generation);
  return {
    id: as("string", head.id),
    source: as("string", head.source),
    topic: as("string", head.topic),
    type: as("string", head.type),
    key: as("string", head.key),
    contentType: as("string", head.content_type),
    payload,
    headers: as("object", head.headers),
    schemaVersion: as("number", head.schema_version),
    subjectVersion: BigInt(as("string", head.subject_version)),
    created: created ? new Date(created) : null,
    replay: generation,
    generation,
    attempt: as("number", head.attempt ?? 1),
    lastAttempt: head.last_attempt === true,
    json: () => (payload ? (JSON.parse(payload.toString()) as unknown) : null),
  };
}

interface Types {
  string: string;
  number: number;
  boolean: boolean;
  object: Record<string, string>;
}

function as<Name extends keyof Types>(type: Name, value: unknown): Types[Name] {
  if (typeof value !== type || value === null) throw new TypeError(`not a ${type}`);
  return value as Types[Name];
}

/** Writes the messages of calls that end together with one system call. */
export class FrameWriter {
  #heads: string[] = [];

  constructor(private readonly write: (frames: Buffer) => void) {}

  send(message: Message): void {
    this.#heads.push(JSON.stringify(message));
    // A test's fake timers replace setImmediate and nextTick, but not promises.
    if (this.#heads.length === 1) void Promise.resolve().then(() => this.flush());
  }

  flush(): void {
    const heads = this.#heads;
    if (heads.length === 0) return;
    this.#heads = [];
    const frames = Buffer.allocUnsafe(heads.reduce((sum, head) => sum + sizesBytes + Buffer.byteLength(head), 0));
    let at = 0;
    for (const head of heads) {
      const size = frames.write(head, at + sizesBytes);
      frames.writeUInt32BE(size, at);
      frames.writeUInt32BE(0, at + 4);
      at += sizesBytes + size;
    }
    this.write(frames);
  }
}
