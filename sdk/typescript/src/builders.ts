// Sessions for the query builders that MikroORM also runs on.
import { NoTransactionError } from "./errors.js";
import type { Dialect } from "./names.js";
import { guardCommit, PendingCalls, perObject } from "./pending.js";
import { refusalOf } from "./refusal.js";
import { type Argument, dialectOf, endedHint, hasMethod, type Session, type Statement } from "./session.js";

/** A `Transaction` or a `ControlledTransaction` of Kysely. A `Kysely` does not compile. */
export interface KyselyTransaction {
  readonly isTransaction: true;
  executeQuery(query: never): Promise<{ numAffectedRows?: bigint }>;
}

type Controlled = Record<"commit" | "releaseSavepoint" | "rollbackToSavepoint", (name?: string) => { execute(): Promise<unknown> }>;

// Kysely keeps the order of statements, but a call may need several, or wait for MikroORM's flush.
const guardControlled = perObject((tx: Controlled) => {
  const pending = new PendingCalls();
  for (const method of ["commit", "releaseSavepoint", "rollbackToSavepoint"] as const) {
    const build = tx[method].bind(tx);
    const wait = () => (method === "commit" ? pending.beforeCommit() : pending.writesSettled());
    tx[method] = (name) => {
      const command = build(name);
      const execute = command.execute.bind(command);
      command.execute = () => (pending.idle ? execute() : wait().then(execute));
      return command;
    };
  }
  return pending;
});

// Kysely itself refuses a transaction that has ended.
export function openKysely(tx: KyselyTransaction, dialect: Dialect): Session {
  if (!hasMethod(tx, "executeQuery") || !tx.isTransaction) {
    throw refusalOf(tx, hasMethod(tx, "selectFrom"), "pass the argument of the callback of db.transaction().execute");
  }
  return {
    dialect,
    pending: hasMethod(tx, "releaseSavepoint") ? guardControlled(tx as unknown as Controlled) : undefined,
    async run({ sql, args }) {
      // This is what CompiledQuery.raw makes.
      const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
      const result = await tx.executeQuery({ sql, parameters: args, query, queryId: { queryId: "postrider" } } as never);
      return Number(result.numAffectedRows ?? -1);
    },
  };
}

/** A `Knex.Transaction`. A `Knex` does not compile. */
export interface KnexTransaction {
  client: { dialect: string };
  raw(sql: string, args: Argument[]): PromiseLike<unknown>;
  isCompleted(): boolean;
  commit(value?: unknown): PromiseLike<unknown>;
  rollback(error?: unknown): PromiseLike<unknown>;
}

export function openKnex(tx: KnexTransaction): Session {
  if (!hasMethod(tx, "isCompleted")) throw refusalOf(tx, hasMethod(tx, "transactionProvider"), "pass the argument of the callback of knex.transaction");
  const dialect = dialectOf(tx.client.dialect);
  return {
    dialect,
    pending: guardCommit(tx),
    async run(statement) {
      if (tx.isCompleted()) throw new NoTransactionError(endedHint);
      const { sql, args } = dialect === "postgres" ? withQuestionMarks(statement) : statement;
      // With the driver sqlite3, Knex does not report how many rows a raw statement changed.
      const result = await tx.raw(dialect === "sqlite" && args.length > 0 ? `${sql} RETURNING 1` : sql, args);
      if (args.length === 0) return 0;
      if (dialect === "postgres") return (result as { rowCount: number }).rowCount;
      return dialect === "mysql" ? (result as [{ affectedRows: number }])[0].affectedRows : (result as unknown[]).length;
    },
  };
}

function withQuestionMarks(numbered: Statement): Statement {
  const args: Argument[] = [];
  const sql = numbered.sql.replace(/"[^"]*"|\$(\d+)/g, (match, position?: string) => {
    if (!position) return match.replaceAll("?", "\\?");
    args.push(numbered.args[Number(position) - 1] ?? null);
    return "?";
  });
  return { sql, args };
}
