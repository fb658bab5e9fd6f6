// The outbox and the inbox on MongoDB, for the driver and for Mongoose. They send plain commands,
// so no schema, plugin or key factory of the application can alter a document.
import { createHash } from "node:crypto";
import { GapError, NoTransactionError, RowsError } from "./errors.js";
import { completer, type OutboxEvent, type OutboxOptions, type Row } from "./event.js";
import { type Entry, entryMaker, followUp, type InboxMessage, type InboxOptions } from "./inbox.js";
import { type Bson, type Database, limitAborts, migrationCheck, type Session, Transaction } from "./mongo-session.js";
import { collectionsOf } from "./names.js";
import { idsOf, isMany, recorderOf } from "./outbox.js";
import { reportProgress } from "./progress.js";
import type { Key } from "./rules.js";
import { noteProcessed } from "./tasks.js";

/** What differs between the driver and Mongoose. */
export interface Source<S> {
  database(): Database;
  /** Commits a new transaction, and runs `work` again after a transient error. */
  transaction<T>(work: (session: S) => Promise<T>, options: object): Promise<T>;
  /** Says how to get a transaction. */
  hint: string;
}

// A document or a command may have 16 MiB.
const largestPayload = 15 << 20;
const maxEvents = 3000;
const maxBytes = 6 << 20;

function cut(rows: Row[]): Row[][] {
  const parts: Row[][] = [];
  let bytes = 0;
  for (const row of rows) {
    // A header's name and value take at most three bytes for each character of their JSON.
    const size = 2048 + (row.payload?.length ?? 0) + (row.headers ? 3 * JSON.stringify(row.headers).length : 0);
    const part = parts.at(-1);
    if (part && part.length < maxEvents && (bytes += size) <= maxBytes) {
      part.push(row);
    } else {
      parts.push([row]);
      bytes = size;
    }
  }
  return parts;
}

// The server adds the _id, and replaces the empty timestamp with the event's place in the order.
function documentOf(row: Row, bson: Bson, now: Date): object {
  const id = Buffer.from(row.id.replaceAll("-", ""), "hex");
  return {
    seq: bson.emptyTimestamp,
    event_id: bson.uuid(id),
    lane: createHash("sha256").update(row.key || id).digest()[0],
    topic: row.topic,
    key: row.key,
    payload: row.payload,
    content_type: row.contentType,
    ...(row.type && { type: row.type }),
    ...(row.schemaVersion && { schema_version: row.schemaVersion }),
    ...(row.subjectVersion && { subject_version: BigInt(row.subjectVersion) }),
    // The driver would take an object with the header _bsontype for one of its own values.
    ...(row.headers && { headers: new Map(Object.entries(row.headers)) }),
    ...(row.availableAt && { available_at: row.availableAt }),
    created_at: now,
  };
}

/** Inserts events into an outbox collection. One instance serves a process. */
export class MongoOutbox {
  readonly #source: Source<unknown>;
  readonly #collection: string;
  readonly #complete;
  readonly #check;

  protected constructor(source: Source<unknown>, options: OutboxOptions) {
    this.#source = source;
    this.#collection = collectionsOf(options).outbox;
    this.#complete = completer({ ...options, maxPayload: Math.min(options.maxPayload ?? 0, largestPayload) });
    this.#check = migrationCheck(this.#collection);
  }

  /**
   * Inserts events, in their order, and returns their ids. They exist if and only if the
   * session's transaction commits.
   *
   * An invalid event throws at once, and the transaction is still usable. If the promise is
   * rejected, the transaction can no longer commit.
   */
  write(session: Session, event: OutboxEvent<Key>): Promise<string>;
  write(session: Session, events: readonly OutboxEvent<Key>[]): Promise<string[]>;
  write(session: Session, events: OutboxEvent<Key> | readonly OutboxEvent<Key>[]): Promise<string | string[]> {
    const recorder = recorderOf(session);
    const tx = recorder ? undefined : new Transaction(session, this.#source.hint);
    const rows = this.#complete(isMany(events) ? events : [events]);
    const ids = idsOf(rows, isMany(events));
    recorder?.(rows);
    if (!tx) return Promise.resolve(ids);
    for (const row of rows) row.availableAt &&= new Date(row.availableAt); // The caller may reuse its Date.
    return tx.enqueue(async () => {
      const db = this.#source.database();
      const bson = await this.#check(db, tx);
      const now = new Date();
      for (const part of cut(rows)) {
        const { n = 0 } = await tx.run(db, "insert", this.#collection, { documents: part.map((row) => documentOf(row, bson, now)), ordered: true });
        if (n !== part.length) throw new RowsError(this.#collection, part.length, n);
      }
      return ids;
    });
  }
}

/** Remembers which events a consumer has applied. One instance serves a process. */
export class MongoInbox<S extends Session> {
  readonly #source: Source<S>;
  readonly #collections;
  readonly #entryOf;
  readonly #options: InboxOptions;
  readonly #inSequence: boolean;
  readonly #check;

  protected constructor(source: Source<S>, options: InboxOptions) {
    const { inbox, versions } = (this.#collections = collectionsOf(options));
    this.#source = source;
    this.#entryOf = entryMaker(options, false);
    this.#options = options;
    this.#inSequence = options.versions === "in_sequence";
    this.#check = options.versions ? migrationCheck(inbox, versions) : migrationCheck(inbox);
  }

  /**
   * Runs `process` in a new transaction, and resolves after a majority has its commit. After a
   * transient error, such as a conflict with another consumer, `handler` can run again.
   * The function of a webhook route can call this method and return its result.
   */
  async processAndCommit(consumer: string, message: InboxMessage<Key>, handler: (session: S) => unknown): Promise<boolean> {
    reportProgress("started");
    const options = { writeConcern: { w: "majority" }, readPreference: "primary" };
    const applied = await this.#source.transaction(limitAborts((session) => this.#process(session, consumer, message, handler)), options);
    reportProgress(applied ? "applied" : "skipped");
    return applied;
  }

  /**
   * Records the event in the session's transaction and calls `handler`, which makes its changes
   * there too. Returns false without calling `handler` if the consumer has applied the event before.
   *
   * The transaction needs the write concern `majority`. If `handler` fails, it can no longer
   * commit. Acknowledge the message only after the commit, also for a duplicate.
   */
  async process(session: S, consumer: string, message: InboxMessage<Key>, handler: (session: S) => unknown): Promise<boolean> {
    reportProgress("started");
    const applied = await this.#process(session, consumer, message, handler);
    reportProgress(applied ? "applied" : "skipped");
    return applied;
  }

  /** Resolves to true the first time for this event and name. Call it before you write a follow-up event. */
  async once(session: S, cause: InboxMessage<Key>, name: string): Promise<boolean> {
    const tx = new Transaction(session, `call it in a handler, or ${this.#source.hint}`);
    const entry = this.#entryOf(...followUp(this.#options, cause, name));
    return tx.enqueue(() => this.#claim(tx, entry));
  }

  async #process(session: S, consumer: string, message: InboxMessage<Key>, handler: (session: S) => unknown): Promise<boolean> {
    const tx = new Transaction(session, `call processAndCommit, or ${this.#source.hint}`);
    // A failover could otherwise undo the claim, or the earlier claim that made this one a duplicate.
    if (!tx.commitsWithMajority) {
      throw new NoTransactionError('call processAndCommit, or begin the transaction with { writeConcern: { w: "majority" } }');
    }
    const entry = this.#entryOf(consumer, message);
    return tx.handle(async () => {
      const apply = await tx.enqueue(() => this.#claim(tx, entry));
      if (apply) await handler(session);
      noteProcessed(message, apply);
      return apply;
    });
  }

  // Unlike an insert, an upsert of a duplicate does not abort the transaction. The order of the
  // fields in an _id matters.
  async #claim(tx: Transaction, { consumer, identity, topic, key, version }: Entry): Promise<boolean> {
    const db = this.#source.database();
    await this.#check(db, tx);
    const { upserted } = await tx.run(db, "update", this.#collections.inbox, {
      updates: [{ q: { _id: { consumer, event: identity } }, u: [{ $set: { applied_at: { $ifNull: ["$applied_at", "$$NOW"] } } }], upsert: true }],
    });
    if (!upserted?.length) return false;
    if (!version) return true;
    const { value: before } = await tx.run(db, "findAndModify", this.#collections.versions, {
      query: { _id: { consumer, topic, key } }, update: { $max: { version } }, upsert: true,
    });
    const last = BigInt(String(before?.version ?? 0));
    if (this.#inSequence && version > last + 1n) throw new GapError(identity, version);
    return version > last;
  }
}
