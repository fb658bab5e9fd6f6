// Runs commands in a MongoDB transaction, and only there. Two habits of the driver would otherwise
// separate an event from its change:
//
// - It sends a command outside any transaction if the session's transaction ends while the command
//   waits for a connection. Each command therefore has `autocommit: false`, which the server
//   accepts only in a transaction.
// - It commits whatever the server has, even if a call failed before it reached the server.
//   MongoDB has no savepoints either. So the session's commit method is wrapped: it waits for
//   unfinished commands, and aborts if a call has failed or a handler is still running.
import { NoTransactionError, TransactionEndedError, UnsupportedClientError } from "./errors.js";
import { perObject } from "./pending.js";
import { hasMethod } from "./session.js";

const UNAUTHORIZED = 13;
/** The driver's errors with these codes quote the command, an invalid document or a duplicate value. */
const QUOTING: unknown[] = [UNAUTHORIZED, 121, 11000];
const NO_SUCH_TRANSACTION = 251;
const MOST_ABORTS = 3;

/** A `ClientSession` with an open transaction. A client, a database or a connection does not compile. */
export interface Session {
  inTransaction(): boolean;
  commitTransaction(): Promise<unknown>;
  abortTransaction(): Promise<unknown>;
}

/** A `Db` of the driver. */
export interface Database {
  databaseName: string;
  client: unknown;
  command(command: object, options: object): Promise<unknown>;
}

interface Internals extends Session {
  client: unknown;
  id: { id: object };
  /** The driver makes a new object for each transaction. */
  transaction: { options: { writeConcern?: { w?: unknown } } };
  commitTransaction(...options: unknown[]): Promise<unknown>;
}

interface Reply {
  n?: number;
  upserted?: unknown[];
  value?: Record<string, unknown> | null;
  writeErrors?: Failure[];
}

interface Failure {
  code: number;
  errmsg: string;
}

function codeOf(error: unknown): unknown {
  return (error as { code?: unknown } | null)?.code;
}

/** Returns the server's error without what it quotes of the event. */
export function concealed(what: string, { code, errmsg }: Failure): Error {
  const reason = code === UNAUTHORIZED ? "not authorized (hint: a writer needs the action insert, and an inbox also find and update)"
    : errmsg.replace(/ dup key:.*/s, "");
  return Object.assign(new Error(`${what}: ${reason}`), { code, errmsg: reason });
}

/** Makes BSON values with the application's copy of `bson`. The driver refuses those of another major version. */
export interface Bson {
  emptyTimestamp: object;
  uuid(bytes: Buffer): object;
}

/** Returns a function that fails unless the collections exist. After one success, it asks the server no more. */
export function migrationCheck(...names: string[]): (db: Database, tx: Transaction) => Promise<Bson> {
  let bson: Bson | undefined;
  return async (db, { session }) => {
    if (session.client !== db.client) {
      throw new NoTransactionError("the session belongs to another MongoClient; start it on the client or connection that you gave to Postrider");
    }
    if (bson) return bson;
    // An insert would create the collection, and no relay would read it. In this form, the command needs no privilege.
    const command = { listCollections: 1, filter: { name: { $in: names } }, nameOnly: true, authorizedCollections: true };
    const reply = (await db.command(command, { readPreference: "primary" })) as { cursor: { firstBatch: { name: string }[] }; operationTime?: object };
    if (!reply.operationTime) throw new Error("the MongoDB server has no transactions (hint: run it as a replica set; one member is enough)");
    const missing = names.find((name) => !reply.cursor.firstBatch.some((found) => found.name === name));
    if (missing) {
      throw new Error(`the collection ${db.databaseName}.${missing} does not exist, or the user has no privilege on it` +
        ' (hint: check the name of the database, and run "postrider migrate up")');
    }
    const Timestamp = reply.operationTime.constructor as new (parts: { t: number; i: number }) => object;
    const Binary = session.id.id.constructor as new (bytes: Buffer, subtype: number) => object;
    return (bson = { emptyTimestamp: new Timestamp({ t: 0, i: 0 }), uuid: (bytes) => new Binary(bytes, 4) });
  };
}

function isTransient(error: unknown): boolean {
  return hasMethod(error, "hasErrorLabel") && (error as { hasErrorLabel(label: string): boolean }).hasErrorLabel("TransientTransactionError");
}

/**
 * Stops withTransaction from repeating `work` if the server keeps aborting its transaction. The
 * error is the same after an election and after an ignored failed write, but only the latter recurs.
 */
export function limitAborts<S, T>(work: (session: S) => Promise<T>): (session: S) => Promise<T> {
  let aborts = 0;
  return async (session) => {
    if (aborts >= MOST_ABORTS) throw new TransactionEndedError(`${aborts} times, after a failed write or transactionLifetimeLimitSeconds`);
    try {
      const result = await work(session);
      aborts++; // Another run follows only if the commit finds the transaction aborted.
      return result;
    } catch (error) {
      if (codeOf(error) === NO_SUCH_TRANSACTION) aborts++;
      throw error;
    }
  };
}

interface State {
  /** The number of handlers that are running. */
  handlers: number;
  failure?: { cause: unknown };
}

/** Returns what is known of a transaction, by the driver's object for it. */
const stateOf = perObject<object, State>(() => ({ handlers: 0 }));

function fail(transaction: object, cause: unknown): void {
  stateOf(transaction).failure ??= { cause };
}

/** Orders the commands and the commit of one session. */
class Guard {
  /** Settles when all queued commands have. A session runs one command at a time. */
  queue: Promise<unknown> = Promise.resolve();

  constructor(session: Internals) {
    const commit = session.commitTransaction.bind(session);
    session.commitTransaction = async (...options) => {
      for (let awaited; awaited !== this.queue;) await (awaited = this.queue);
      const { handlers, failure } = stateOf(session.transaction);
      if (!failure && handlers === 0) return commit(...options);
      if (session.inTransaction()) await session.abortTransaction();
      if (isTransient(failure?.cause)) throw failure?.cause; // On this error, withTransaction runs its callback again.
      const error = failure ? new TransactionEndedError("before its commit", failure)
        : new Error("inbox: the transaction cannot commit while a handler runs (hint: await process, and commit after it)");
      // withTransaction calls this method on every error of a commit.
      throw Object.defineProperty(error, "hasErrorLabel", { value: () => false });
    };
  }
}

const guardOf = perObject((session: Internals) => new Guard(session));

/** The transaction that a session has open now. */
export class Transaction {
  readonly session: Internals;
  readonly #identity: Internals["transaction"];
  readonly #guard: Guard;

  constructor(session: Session | null | undefined, hint: string) {
    const recognized = ["withTransaction", "startSession", "collection"].some((method) => hasMethod(session, method));
    if (session && !recognized) throw new UnsupportedClientError(hint);
    if (!hasMethod(session, "withTransaction") || !session?.inTransaction()) throw new NoTransactionError(hint);
    this.session = session as Internals;
    this.#identity = this.session.transaction;
    this.#guard = guardOf(this.session);
  }

  get commitsWithMajority(): boolean {
    return this.#identity.options.writeConcern?.w === "majority";
  }

  /** Runs `work` after the session's earlier commands, and before its commit. If it fails, so does the commit. */
  enqueue<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#guard.queue.then(work);
    this.#guard.queue = result.catch((cause: unknown) => fail(this.#identity, cause));
    return result.then((value) => value); // Node.js reports this promise's rejection if nobody awaits it.
  }

  /** Runs `work`, and refuses a commit meanwhile. If it fails, so does the commit. */
  async handle<T>(work: () => Promise<T>): Promise<T> {
    const state = stateOf(this.#identity);
    state.handlers++;
    try {
      const result = await work();
      this.#requireOpen("while the handler ran");
      return result;
    } catch (cause) {
      fail(this.#identity, cause);
      throw cause;
    } finally {
      state.handlers--;
    }
  }

  /** Sends a command that writes to `collection`. Call it from the `work` of `enqueue`. */
  async run(db: Database, name: "insert" | "update" | "findAndModify", collection: string, fields: object): Promise<Reply> {
    this.#requireOpen("before a command was sent");
    const command = { [name]: collection, ...fields, autocommit: false };
    const what = `${name} in ${db.databaseName}.${collection}`;
    const reply = (await db.command(command, { session: this.session, readPreference: "primary" }).catch((cause: unknown) => {
      throw QUOTING.includes(codeOf(cause)) ? concealed(what, cause as Failure) : cause;
    })) as Reply;
    if (this.session.transaction !== this.#identity) {
      // The command may have joined the next transaction, such as a retry of withTransaction.
      const cause = new TransactionEndedError("while a command was sent");
      fail(this.session.transaction, cause);
      throw cause;
    }
    const [failure] = reply.writeErrors ?? [];
    if (failure) throw concealed(what, failure);
    this.#requireOpen("while a command was sent"); // A handler that ran now would commit its changes alone.
    return reply;
  }

  #requireOpen(when: string): void {
    if (!this.session.inTransaction() || this.session.transaction !== this.#identity) throw new TransactionEndedError(when);
  }
}
