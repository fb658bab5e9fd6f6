import { AsyncLocalStorage } from "node:async_hooks";
import { FieldError, GapError, type Problem, TransactionEndedError } from "./errors.js";
import { exact } from "./insert.js";
import { type Dialect, type Names, type Tables, tablesOf } from "./names.js";
import { reportProgress, unreported } from "./progress.js";
import { type Key, keyProblem, maxInt64, requiredProblem, textProblem, versionProblem } from "./rules.js";
import { type Open, perDialect, type Statement } from "./session.js";
import { noteProcessed } from "./tasks.js";
import { warnOfUnknownOptions } from "./warnings.js";

/** Configures an `Inbox`. */
export interface InboxOptions extends Names {
  /**
   * For brokers that reorder the events of a key. `skip_stale` skips an event whose
   * `subjectVersion` is not above the last one applied. `in_sequence` also throws a GapError
   * for an event that comes before its predecessor. By default, versions are ignored.
   */
  versions?: "skip_stale" | "in_sequence";
  /** Treats equal ids from different sources as different events. Default false. */
  idsPerSource?: boolean;
}

/** What the inbox needs to know of an event. A decoded event fits. */
export interface InboxMessage<K extends Key = string> {
  id: string;
  /** Needed only with `idsPerSource`. */
  source?: string;
  /** Needed only with `versions`, which are kept for each topic and key. An event of `postrider consume` names its own. */
  topic?: string;
  key?: K;
  subjectVersion?: number | bigint;
}

function check(field: string, problem: Problem | undefined): void {
  if (problem) throw new FieldError(field, problem);
}

/** What the inbox stores of an event. `version` is 0 if it is not to be checked. */
export interface Entry {
  consumer: string;
  identity: string;
  topic: string;
  key: string;
  version: bigint;
}

/** Returns a function that validates a message and makes its entry. `limited` applies the outbox's limits to the topic and the key. */
export function entryMaker(options: InboxOptions, limited: boolean): (consumer: string, message: InboxMessage<Key>) => Entry {
  warnOfUnknownOptions(options);
  const { versions, idsPerSource } = options;
  if (![undefined, "skip_stale", "in_sequence"].includes(versions)) {
    throw new TypeError(`versions ${JSON.stringify(versions)}: not one of "skip_stale", "in_sequence"`);
  }
  return (consumer, message) => {
    check("consumer", requiredProblem(consumer, 255));
    check("id", requiredProblem(message.id, 1024));
    const qualified = `${message.source ?? ""} ${message.id}`;
    const { headers } = message as { headers?: Record<string, unknown> }; // A decoded event has them.
    const identity = idsPerSource || headers?.["webhook-id"] === qualified ? qualified : message.id;
    check("id", textProblem(identity, 1024));
    const version = (versions && message.subjectVersion) || 0;
    const origin = headers?.["postrider-topic"];
    const topic = message.topic ?? (typeof origin === "string" ? origin : undefined);
    if (version) {
      check("subject_version", versionProblem(version, maxInt64));
      check("topic", textProblem(topic, limited ? 255 : Infinity));
      check("key", keyProblem(message.key ?? "", limited ? 1024 : Infinity));
    }
    return { consumer, identity, topic: topic ?? "", key: String(message.key ?? ""), version: BigInt(version) };
  };
}

/** Returns the consumer and the message with which `once` claims a name. */
export function followUp(options: InboxOptions, cause: InboxMessage<Key>, name: string): [string, InboxMessage] {
  check("name", requiredProblem(name, 255));
  const { identity } = entryMaker(options.idsPerSource ? { idsPerSource: true } : {}, false)("written", cause);
  return ["written", { id: `${name} ${identity}` }];
}

/** Recognizes MySQL's error 1062 inside the errors of query builders, whose own messages may quote the arguments. */
function isDuplicateKey(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const { errno, cause, parent } = error as Error & { errno?: number; parent?: unknown };
  if (errno !== undefined) return errno === 1062;
  const inner = cause ?? parent;
  return inner instanceof Error ? isDuplicateKey(inner) : error.message.includes("Duplicate entry");
}

/** Yields statements, takes their row counts, and returns whether the event is to be applied. */
export type Claim = Generator<Statement, boolean, number>;

/** Returns a function that records an event as applied. Drivers of either kind can run its claims. */
export function claimer(tables: Tables, options: InboxOptions): (consumer: string, message: InboxMessage<Key>) => Claim {
  // INSERT IGNORE would truncate a long topic or key, and the subject's later versions would all be stale.
  const entryOf = entryMaker(options, tables.dialect === "mysql");
  const { versions } = options;
  const { dialect } = tables;
  const key = dialect === "mysql" ? "`key`" : "key";
  const text = (n: number) => (dialect === "postgres" ? `$${n}::text` : "?");
  // MySQL would compare a string with a BIGINT as two doubles.
  const number = (n: number) => ({ postgres: `$${n}::text::bigint`, mysql: "CAST(? AS SIGNED)", sqlite: "CAST(? AS INTEGER)" })[dialect];
  const once = (rest: string) => (dialect === "mysql" ? `INSERT IGNORE INTO ${rest}` : `INSERT INTO ${rest} ON CONFLICT DO NOTHING`);
  const insert = once(`${tables.inbox} (consumer, identity) VALUES (${text(1)}, ${text(2)})`);
  const begin = once(`${tables.versions} (version, consumer, topic, ${key}) VALUES (${number(1)}, ${text(2)}, ${text(3)}, ${text(4)})`);
  const update = `UPDATE ${tables.versions} SET version = ${number(1)} WHERE consumer = ${text(2)} AND topic = ${text(3)} AND ${key} = ${text(4)}`;
  const statement = (sql: string, ...args: (string | bigint)[]) => ({ sql, args: args.map((arg) => exact(dialect, String(arg))) });

  // IGNORE also skips a row that a CHECK or a foreign key refuses, so only a duplicate key proves a repeat.
  function* add(sql: string, ...args: (string | bigint)[]): Generator<Statement, number, number> {
    const added = yield statement(sql, ...args);
    if (added !== 0 || dialect !== "mysql") return added;
    try {
      return yield statement(sql.replace("INSERT IGNORE", "INSERT"), ...args);
    } catch (error) {
      if (isDuplicateKey(error)) return 0;
      throw error;
    }
  }

  // Each statement changes the row only if its answer is yes. A concurrent consumer can make
  // the next version look like a gap, which is retried, but never like a stale one.
  function* advance(id: string, version: bigint, subject: string[]): Claim {
    if (version > 1n && (yield statement(`${update} AND version = ${number(5)}`, version, ...subject, version - 1n)) > 0) return true;
    if ((yield* add(begin, version, ...subject)) > 0) {
      if (version === 1n) return true;
    } else if ((yield statement(`${update} AND version < ${number(5)}`, version, ...subject, version)) === 0) {
      return false;
    }
    if (versions === "in_sequence") throw new GapError(id, version);
    return true;
  }

  return function* (consumer, message) {
    const { identity, version, ...subject } = entryOf(consumer, message);
    const inserted = yield* add(insert, consumer, identity);
    if (inserted !== 0 && inserted !== 1) throw new Error("inbox: the driver does not report affected rows");
    if (inserted === 0) return false;
    return version ? yield* advance(identity, version, [consumer, subject.topic, subject.key]) : true;
  };
}

interface Call {
  overlap?: Error;
  ended?: boolean;
}

/** The call of `process` that is under way in each transaction. */
const calls = new WeakMap<object, Call>();
/** The call whose handler is running. */
const handling = new AsyncLocalStorage<Call>();
let savepoints = 0;

const overlapError = () => new Error("inbox: calls of process overlap in one transaction (hint: await each before the next)");

/** Remembers which events a consumer has applied. It holds no connection. */
export class AsyncInbox<Tx> {
  readonly #open: Open<Tx>;
  readonly #claimers;
  readonly #options: InboxOptions;

  protected constructor(open: Open<Tx>, dialect: Dialect, options: InboxOptions) {
    this.#open = open;
    this.#options = options;
    this.#claimers = perDialect(dialect, (each) => claimer(tablesOf(each, options), options));
  }

  /**
   * Records the event in `tx` and calls `handler`, which makes its changes in `tx` too. Returns
   * false without calling `handler` if the consumer has applied the event before.
   *
   * If `handler` fails, its changes and the record are undone. Acknowledge the message only after
   * the commit. Outside `handler`, run nothing else in `tx` until the call ends.
   */
  async process(tx: Tx, consumer: string, message: InboxMessage<Key>, handler: () => unknown): Promise<boolean> {
    reportProgress("started");
    const session = this.#open(tx);
    const claim = this.#claimers(session.dialect)(consumer, message);
    let step = claim.next();

    // Undoing one call would undo another that overlaps it, so both fail. The earlier one must
    // stop too, because the caller's ROLLBACK is on its way.
    const identity = session.identity ?? (tx as object);
    const earlier = calls.get(identity);
    if (earlier && earlier !== handling.getStore()) throw (earlier.overlap = overlapError());
    const call: Call = {};
    calls.set(identity, call);
    const proceed = () => {
      if (call.overlap) throw call.overlap;
    };

    // MySQL replaces a savepoint of the same name, which a nested transaction would do.
    const savepoint = `SAVEPOINT postrider_${session.dialect === "mysql" ? savepoints++ % 1024 : "inbox"}`;
    const run = (sql: string) => session.run({ sql, args: [] });
    const ended = (cause: unknown) => {
      throw new TransactionEndedError("while the handler ran", { cause });
    };
    let applied = false;
    const work = async () => {
      for (proceed(); !step.done; proceed()) {
        step = await session.run(step.value).then((rows) => claim.next(rows), (error: unknown) => claim.throw(error));
      }
      applied = step.value;
      if (applied) await handling.run(call, () => unreported(handler));
      const nested = calls.get(identity);
      if (nested && nested !== call) throw (nested.overlap = overlapError()); // The handler has not awaited it.
      noteProcessed(message, applied);
    };
    const finish = session.pending?.addHandler();
    try {
      if (session.flush) await session.flush(); // A failure must not undo the caller's earlier changes.
      await run(savepoint);
      try {
        await (session.isolate?.(work) ?? work());
        proceed();
        // If the handler swallows a database error, COMMIT can succeed and commit nothing. RELEASE fails then.
        await run(`RELEASE ${savepoint}`).catch(ended);
        reportProgress(applied ? "applied" : "skipped");
        return applied;
      } catch (error) {
        await session.pending?.writesSettled();
        // This fails only if the transaction is gone, and the record with it.
        await run(`ROLLBACK TO ${savepoint}`).then(() => run(`RELEASE ${savepoint}`)).catch(() => {});
        throw error;
      }
    } finally {
      finish?.();
      call.ended = true;
      if (earlier && !earlier.ended) calls.set(identity, earlier);
      else calls.delete(identity);
    }
  }

  /**
   * Resolves to true the first time for this event and name, unless the transaction is rolled back.
   * Call it before you write a follow-up event. A rebuild then does not write that event again.
   */
  once(tx: Tx, cause: InboxMessage<Key>, name: string): Promise<boolean> {
    return unreported(async () => this.process(tx, ...followUp(this.#options, cause, name), () => {}));
  }
}
