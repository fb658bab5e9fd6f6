import type { Dialect } from "./names.js";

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

/** PostgreSQL refuses this outside a transaction, with SQLSTATE 25P01. */
export const probe = "SAVEPOINT postrider; RELEASE SAVEPOINT postrider";

export function codeOf(error: unknown): unknown {
  return (error as { code?: unknown } | null)?.code;
}
