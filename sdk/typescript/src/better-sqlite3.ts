// better-sqlite3 commits when a transaction's function returns, so nothing here is asynchronous.
//
// The relay writes to the same file, so a transaction must take the write lock at its start: with
// BEGIN IMMEDIATE, with `.immediate()`, or by making its first statement a write.
import { NoTransactionError, TransactionEndedError } from "./errors.js";
import type { OutboxEvent, OutboxOptions } from "./event.js";
import { claimer, followUp, type InboxMessage, type InboxOptions } from "./inbox.js";
import { tablesOf } from "./names.js";
import { idsOf, isMany, recorderOf, Writer } from "./outbox.js";
import { reportProgress, unreported } from "./progress.js";
import { refusalOf } from "./refusal.js";
import { type Key, kindOf } from "./rules.js";
import { codeOf, hasMethod, type Statement } from "./session.js";
import { noteProcessed } from "./tasks.js";

interface Prepared {
  run(...args: unknown[]): { changes: number };
}

/** A `Database`, while a function made by `db.transaction` runs, or after BEGIN. */
export interface Transaction {
  readonly inTransaction: boolean;
  prepare(sql: string): Prepared;
}

/** A `DatabaseSync` of node:sqlite, after BEGIN. */
export interface NodeTransaction {
  readonly isTransaction: boolean;
  prepare(sql: string): { run(...args: never[]): { changes: number | bigint } };
}

type Database = Transaction | NodeTransaction;

const isInTransaction = (db: Database) => ("inTransaction" in db ? db.inTransaction : db.isTransaction);

function requireTransaction(db: Database): void {
  const open = hasMethod(db, "prepare") ? isInTransaction(db) : undefined;
  if (typeof open !== "boolean") throw refusalOf(db, false, "pass a database of better-sqlite3 or node:sqlite");
  if (!open) throw new NoTransactionError("call this after BEGIN or inside better-sqlite3's db.transaction, with no await before it");
}

const caches = new WeakMap<Database, Map<string, Prepared>>();
const maxCached = 32; // Each batch size is another statement.

function run(db: Database, statement: Statement): number {
  try {
    return runCached(db, statement);
  } catch (error) {
    if (codeOf(error) !== "ERR_INVALID_STATE") throw error;
    caches.delete(db); // A database of node:sqlite was closed and opened again, which ends its statements.
    return runCached(db, statement);
  }
}

/** node:sqlite has no busy timeout by default, so a transaction would fail whenever the relay writes. */
function waitForTheRelay(db: Database): void {
  const pragma = db.prepare("PRAGMA busy_timeout") as { get?(): { timeout: number | bigint } };
  if (Number(pragma.get?.().timeout) === 0) db.prepare("PRAGMA busy_timeout = 5000").run();
}

function runCached(db: Database, { sql, args }: Statement): number {
  let cache = caches.get(db);
  if (!cache) {
    waitForTheRelay(db);
    caches.set(db, (cache = new Map<string, Prepared>()));
  }
  let prepared = cache.get(sql);
  if (!prepared) {
    if (cache.size === maxCached) cache.clear();
    cache.set(sql, (prepared = db.prepare(sql) as Prepared));
  }
  return Number(prepared.run(...args).changes); // node:sqlite can return a bigint.
}

/** Writes events in a transaction of better-sqlite3 or node:sqlite. */
export class Outbox {
  readonly #writer: Writer;

  constructor(options: OutboxOptions = {}) {
    this.#writer = new Writer("sqlite", options);
  }

  /** Inserts events, in their order, and returns their ids. They exist if and only if the transaction commits. */
  write(db: Database, event: OutboxEvent<Key>): string;
  write(db: Database, events: readonly OutboxEvent<Key>[]): string[];
  write(db: Database, events: OutboxEvent<Key> | readonly OutboxEvent<Key>[]): string | string[] {
    const recorder = recorderOf(db);
    if (!recorder) requireTransaction(db);
    const rows = this.#writer.complete(isMany(events) ? events : [events]);
    if (recorder) recorder(rows);
    else for (const insert of this.#writer.inserts("sqlite", rows)) this.#writer.verify("sqlite", insert, run(db, insert));
    return idsOf(rows, isMany(events));
  }
}

const savepoint = { sql: "SAVEPOINT postrider_inbox", args: [] };
const undo = { sql: `ROLLBACK TO ${savepoint.sql}`, args: [] };
const release = { sql: `RELEASE ${savepoint.sql}`, args: [] };

const asyncHandler = "inbox: the handler is asynchronous, and the transaction would commit before it ends";

/** Applies each event once, in a transaction of better-sqlite3 or node:sqlite. */
export class Inbox {
  readonly #claim;
  readonly #options: InboxOptions;

  constructor(options: InboxOptions = {}) {
    this.#options = options;
    this.#claim = claimer(tablesOf("sqlite", options), options);
  }

  /**
   * Records the event and calls `handler`, which must be synchronous. Returns false without
   * calling `handler` if the consumer has applied the event before.
   *
   * If `handler` fails, its changes and the record are undone. Acknowledge the message only after the commit.
   */
  process<T>(db: Database, consumer: string, message: InboxMessage<Key>, handler: () => T extends PromiseLike<unknown> ? never : T): boolean {
    reportProgress("started");
    requireTransaction(db);
    if (kindOf(handler) === "AsyncFunction") throw new TypeError(asyncHandler);
    const claim = this.#claim(consumer, message);
    let step = claim.next();
    run(db, savepoint);
    try {
      while (!step.done) step = claim.next(run(db, step.value));
      if (step.value && hasMethod(unreported(handler), "then")) throw new TypeError(asyncHandler);
      if (!isInTransaction(db)) throw new TransactionEndedError("while the handler ran");
      noteProcessed(message, step.value);
      reportProgress(step.value ? "applied" : "skipped");
      return step.value;
    } catch (error) {
      if (isInTransaction(db)) run(db, undo);
      throw error;
    } finally {
      if (isInTransaction(db)) run(db, release);
    }
  }

  /** Returns true the first time for this event and name. Call it before you write a follow-up event. */
  once(db: Database, cause: InboxMessage<Key>, name: string): boolean {
    return unreported(() => this.process(db, ...followUp(this.#options, cause, name), () => {}));
  }
}
