// The session for Prisma 8, whose client takes raw SQL only as a tagged template.
//
// Its commit cannot be wrapped, but Prisma refuses to commit while a nested transaction is open. So
// each write runs in one. Prisma refuses other statements meanwhile, so ours take turns.
import { NoTransactionError } from "./errors.js";
import { endedHint, hasMethod, type Session, type Statement } from "./session.js";

/** The argument of the callback of `db.transaction` in Prisma 8. The client itself does not compile. */
export interface Prisma8Transaction {
  readonly invalidated: boolean;
  readonly raw: { sql(strings: TemplateStringsArray, ...values: never[]): { affectedCount(): { build(): unknown } } };
  execute(plan: never): PromiseLike<{ affectedRows: number }>;
  transaction(work: (nested: Prisma8Transaction) => Promise<void>): PromiseLike<unknown>;
}

/** Recognizes a client of Prisma 8 on PostgreSQL, or its transaction. */
export function isPrisma8(tx: unknown): tx is Prisma8Transaction {
  if (!hasMethod(tx, "execute") || !hasMethod((tx as { raw?: unknown }).raw, "sql")) return false;
  // Only a plan names the database. Building one sends nothing.
  const plan = (tx as Prisma8Transaction).raw.sql`SELECT 1`.affectedCount().build() as { meta?: { target?: string } };
  return plan.meta?.target === "postgres";
}

/** Splits a statement at its placeholders. Prisma infers no type for null, so NULL becomes part of the text. */
function templateOf({ sql, args }: Statement): [TemplateStringsArray, ...never[]] {
  const values: unknown[] = [];
  const gap = "\0"; // No table name contains it.
  const strings = sql.replace(/"[^"]*"|\$(\d+)/g, (match, position?: string) => {
    if (!position) return match;
    const value = args[Number(position) - 1];
    if (value === null) return "NULL";
    values.push(value);
    return gap;
  }).split(gap);
  return [Object.assign(strings, { raw: [...strings] }), ...(values as never[])];
}

async function execute(tx: Prisma8Transaction, statement: Statement): Promise<number> {
  if (tx.invalidated) throw new NoTransactionError(endedHint);
  const plan = tx.raw.sql(...templateOf(statement)).affectedCount().build();
  return (await tx.execute(plan as never)).affectedRows;
}

/** Fails the transaction in the server, as the write would have done outside a nested one. */
const abort = { sql: "DO $$ BEGIN RAISE 'an event could not be written'; END $$", args: [] };

type Work = Parameters<NonNullable<Session["holdCommit"]>>[0];

async function writeNested(tx: Prisma8Transaction, work: Work): Promise<void> {
  if (tx.invalidated) throw new NoTransactionError(endedHint);
  try {
    await tx.transaction((nested) => work((statement) => execute(nested, statement)));
  } catch (error) {
    await execute(tx, abort).catch(() => {});
    throw error;
  }
}

/** The last unfinished write of each transaction. */
const writes = new WeakMap<Prisma8Transaction, Promise<void>>();

/** Starts at once if no write is unfinished, and otherwise before that write's caller continues. */
function inTurn<T>(tx: Prisma8Transaction, start: () => Promise<T>): Promise<T> {
  return writes.get(tx)?.then(start, start) ?? start();
}

export function openPrisma8(tx: Prisma8Transaction): Session {
  if (typeof tx.invalidated !== "boolean") throw new NoTransactionError("pass the argument of the callback of db.transaction");
  return {
    dialect: "postgres",
    run: (statement) => inTurn(tx, () => execute(tx, statement)),
    holdCommit(work) {
      const write = inTurn(tx, () => writeNested(tx, work));
      const forget = () => void (writes.get(tx) === write && writes.delete(tx));
      writes.set(tx, write);
      write.then(forget, forget);
      return write;
    },
  };
}
