import type { Dialect } from "./names.js";
import type { PendingCalls } from "./pending.js";

export type Argument = string | number | Buffer | null;

export interface Statement {
  sql: string;
  args: Argument[];
}

/** A driver's transaction, as the outbox and the inbox use it. */
export interface Session {
  dialect: Dialect;
  /**
   * Runs a statement in the transaction, and returns the number of changed rows. It hands the
   * statement to the driver before it returns, where it can. A COMMIT that follows a forgotten
   * `await` then still comes second.
   *
   * A statement without arguments is about a savepoint. PostgreSQL refuses it outside a
   * transaction, so it needs no probe, which would fail in a transaction that is to be rescued.
   */
  run(statement: Statement): Promise<number>;
  /** The calls that a commit must not overtake, if the library does not keep the order by itself. */
  pending?: PendingCalls | undefined;
  /** Runs the statements of a write so that no commit can overtake them, if `pending` cannot. */
  holdCommit?(work: (run: Session["run"]) => Promise<void>): Promise<void>;
  /** Identifies the transaction, if the caller's object does not. */
  identity?: object;
  /** Sends the changes that an ORM has delayed. */
  flush?(): Promise<void>;
  /** Runs the work inside the inbox's savepoint, so that its failure leaves no state in the library. */
  isolate?(work: () => Promise<void>): Promise<void>;
}

/** Makes a Session of the caller's transaction, or throws a NoTransactionError. */
export type Open<Tx> = (tx: Tx) => Session;

/** Selects the SQL for a library that supports several databases. */
export interface DialectOption {
  /** Default `postgres`. */
  dialect?: Dialect;
}

/** Reports whether a value, which JavaScript callers may have made anything, has a method. */
export function hasMethod(value: unknown, name: string): boolean {
  return typeof (value as Record<string, unknown> | null | undefined)?.[name] === "function";
}

/** Builds a value for each dialect on first use, and for the expected dialect at once. */
export function perDialect<T>(expected: Dialect, build: (dialect: Dialect) => T): (dialect: Dialect) => T {
  const built: Partial<Record<Dialect, T>> = { [expected]: build(expected) };
  return (dialect) => (built[dialect] ??= build(dialect));
}

/** Returns the dialect for a library's name of a database. */
export function dialectOf(name: string): Dialect {
  if (/postgres/i.test(name)) return "postgres";
  if (/mysql|mariadb/i.test(name)) return "mysql";
  if (/sqlite/i.test(name)) return "sqlite";
  throw new TypeError(`the database ${JSON.stringify(name)} is not supported (hint: use PostgreSQL, MySQL, MariaDB or SQLite)`);
}

export const endedHint = "call this after the transaction begins, and before it commits or rolls back";

/** PostgreSQL refuses this outside a transaction, with SQLSTATE 25P01. */
export const probe = "SAVEPOINT postrider; RELEASE SAVEPOINT postrider";

export function codeOf(error: unknown): unknown {
  return (error as { code?: unknown } | null)?.code;
}
