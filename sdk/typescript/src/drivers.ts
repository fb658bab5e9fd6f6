// Sessions for the drivers that Drizzle also runs on. Each type lists only what Postrider uses,
// so the package imports no driver.
import { NoTransactionError, TransactionEndedError } from "./errors.js";
import { inOwnScope, type Scope } from "./postgres-scope.js";
import { refusalOf } from "./refusal.js";
import { codeOf, hasMethod, probe, type Session } from "./session.js";

/* eslint-disable @typescript-eslint/no-explicit-any -- the drivers' own parameter types differ between versions */

/** A `Client` or a `PoolClient` of pg, after BEGIN. A `Pool` does not compile. */
export interface PgTransaction {
  query(sql: string, args?: any[]): Promise<{ rowCount: number | null }>;
  escapeIdentifier(name: string): string;
  getTransactionStatus?(): string | null;
}

/** The argument of the callback of `sql.begin`. The pool `sql` does not compile. */
export interface PostgresTransaction {
  unsafe(sql: string, args?: any[], options?: { prepare?: boolean }): PromiseLike<{ count: number }> & { execute(): unknown };
  savepoint: unknown;
}

/** A connection of mysql2/promise, after `beginTransaction`. A `Pool` does not compile. */
export interface Mysql2Transaction {
  query(sql: string): Promise<[unknown, unknown]>;
  execute(sql: string, args: any): Promise<[unknown, unknown]>;
  unprepare(sql: string): unknown;
  getConnection?: never;
}

/* eslint-enable @typescript-eslint/no-explicit-any */

const awaitWrites = "await every write before COMMIT or ROLLBACK";
const tooLate = "before the statement ran, so the statement was committed by itself";

function refuseOutside(hint: string): (error: unknown) => never {
  return (cause) => {
    throw codeOf(cause) === "25P01" || codeOf(cause) === "UNSAFE_TRANSACTION" ? new NoTransactionError(hint, { cause }) : cause;
  };
}

const refuseUnbegun = refuseOutside("run BEGIN on this client first");

export function openPg(client: PgTransaction): Session {
  if (!hasMethod(client, "escapeIdentifier")) throw refusalOf(client, "idleCount" in Object(client), "pass a client from pool.connect(), not the pool");
  return {
    dialect: "postgres",
    async run({ sql, args }) {
      if (args.length === 0) return (await client.query(sql).catch(refuseUnbegun)).rowCount ?? 0;
      let open = false;
      let refusal: unknown;
      if (!client.getTransactionStatus) {
        // Before pg 8.21, the server is asked right ahead of the statement. A promise would answer too late.
        // That check costs an extra round trip.
        void client.query(probe, ((error: unknown) => (open = !(refusal = error))) as never);
      } else if (client.getTransactionStatus() !== "T") {
        await client.query(probe).catch(refuseUnbegun); // BEGIN is missing or still under way.
      }
      // A ROLLBACK may be waiting in the client's queue. pg converts the arguments when the statement's
      // turn comes, and a NUL then makes the server refuse what it would commit by itself.
      let late = false;
      const toPostgres = () => {
        late = !open && (client.getTransactionStatus?.() ?? "I") === "I";
        return late ? "\0" : args[0];
      };
      const { rowCount } = await client.query(sql, args.with(0, { toPostgres } as never)).catch((error: unknown) => {
        if (refusal) refuseUnbegun(refusal);
        throw late ? new NoTransactionError(awaitWrites) : error;
      });
      if (client.getTransactionStatus?.() === "I") throw new TransactionEndedError(tooLate);
      return rowCount ?? -1;
    },
  };
}

const refuseEnded = refuseOutside("write before the callback of sql.begin returns");

// Waiting for the probe would let a COMMIT or ROLLBACK overtake the statement, so both are sent
// together. The probe leaves a setting in the transaction, without which the statement fails.
const markingProbe = `${probe}; SET LOCAL postrider.probed = true`;
const needingMark = (sql: string) =>
  sql.replace(/\$1(?=::[^"]*$)/, (first) => `(CASE WHEN pg_catalog.current_setting('postrider.probed')::boolean THEN ${first}::text END)`);

export function openPostgres(tx: PostgresTransaction): Session {
  if (!hasMethod(tx, "savepoint") || !hasMethod(tx, "unsafe")) {
    throw refusalOf(tx, hasMethod(tx, "unsafe"), "pass the argument of the callback of sql.begin");
  }
  const send = async (sql: string, args: unknown[], prepare: boolean) => {
    const query = tx.unsafe(sql, args, { prepare }); // The pool's "prepare: false" overrides this.
    query.execute();
    return (await query).count;
  };
  return {
    dialect: "postgres",
    isolate: (work) => inOwnScope(tx as unknown as Scope, work),
    async run({ sql, args }) {
      // Version 4, which added rollback(), refuses queries after the transaction. Version 3 runs them.
      if (args.length === 0 || hasMethod(tx, "rollback")) return send(sql, args, true).catch(refuseEnded);
      const [probed, ran] = await Promise.allSettled([send(markingProbe, [], false), send(needingMark(sql), args, true)]);
      if (probed.status === "rejected") return refuseEnded(probed.reason);
      return ran.status === "rejected" ? refuseEnded(ran.reason) : ran.value;
    },
  };
}

interface Mysql2Result {
  affectedRows: number;
  serverStatus: number;
}

// Flags of MySQL's server status. Without autocommit, every statement is in a transaction.
const inTransaction = 1;
const autocommit = 2;
const isOutside = (status: number) => (status & (inTransaction | autocommit)) === autocommit;

const maxKeptArguments = 1000;

export function openMysql2(tx: Mysql2Transaction): Session {
  if (hasMethod(tx, "getConnection") || !hasMethod(tx, "unprepare")) {
    throw refusalOf(tx, hasMethod(tx, "releaseConnection"), "pass a connection from pool.getConnection(), not the pool");
  }
  const core = (tx as { connection?: { serverStatus?: number; _command?: unknown } }).connection;
  if (!core) throw new NoTransactionError("pass a connection of mysql2/promise, or connection.promise()");
  return {
    dialect: "mysql",
    async run({ sql, args }) {
      // The server is asked if no transaction is known to be open, and always by an old mysql2.
      // A version without serverStatus, such as 3.11, therefore pays a round trip for each write.
      if (!((core.serverStatus ?? 0) & inTransaction) && isOutside(((await tx.query("DO 0"))[0] as Mysql2Result).serverStatus)) {
        throw new NoTransactionError("call beginTransaction() on this connection first");
      }
      // On a busy connection, a ROLLBACK may be ahead. mysql2 reads the arguments when the
      // statement's turn comes, and does not send one that has an undefined argument.
      let late = false;
      const get = () => {
        late = isOutside(core.serverStatus ?? 0);
        return late ? undefined : args[0];
      };
      const guarded = core._command ? Object.defineProperty([...args], 0, { get }) : args;
      try {
        const result = (await (args.length > 0 ? tx.execute(sql, guarded) : tx.query(sql)))[0] as Mysql2Result;
        if (isOutside(result.serverStatus)) throw new TransactionEndedError(tooLate);
        return result.affectedRows;
      } catch (error) {
        throw late ? new NoTransactionError(awaitWrites) : error;
      } finally {
        // Each batch size is another prepared statement, and the server holds a limited number.
        if (args.length > maxKeptArguments) tx.unprepare(sql);
      }
    },
  };
}
