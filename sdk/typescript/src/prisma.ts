import type { OutboxOptions } from "./event.js";
import { AsyncInbox, type InboxOptions } from "./inbox.js";
import type { Dialect } from "./names.js";
import { AsyncOutbox } from "./outbox.js";
import { PendingCalls, perObject } from "./pending.js";
import { isPrisma8, openPrisma8, type Prisma8Transaction } from "./prisma8.js";
import { refusalOf } from "./refusal.js";
import { type DialectOption, hasMethod, type Open } from "./session.js";

export type { Prisma8Transaction };

/** The argument of the callback of `prisma.$transaction` in Prisma 7. A `PrismaClient` does not compile. */
export interface Transaction {
  $executeRawUnsafe(sql: string, ...args: unknown[]): PromiseLike<number>;
  $connect?: never;
}

interface Engine {
  transaction(action: string, headers: unknown, info?: { id?: string }): Promise<unknown>;
}

const scope = Symbol.for("prisma.client.transaction.scope_context");

interface Internals {
  _engine: Engine;
  _createPrismaPromise(start: (transaction?: { id: string }) => Promise<void>): PromiseLike<void>;
  [scope]?: { scopeState?: { stack: unknown[] } };
}

// All transactions of a client end through its engine. If the commit throws, Prisma rolls back.
const transactionsOf = perObject((engine: Engine) => {
  const transactions = new Map<string | undefined, PendingCalls>();
  const proceed = engine.transaction.bind(engine);
  engine.transaction = async (action, headers, info) => {
    const pending = transactions.get(info?.id);
    if (pending) await (action === "commit" ? pending.beforeCommit() : pending.beforeRollback());
    for (const [id, calls] of transactions) if (calls.idle) transactions.delete(id);
    return proceed(action, headers, info);
  };
  return transactions;
});

// Without these internals, as in a mock, a late call is still rejected but cannot stop the commit.
function pendingOf(tx: Internals): PendingCalls | undefined {
  if (!hasMethod(tx._engine, "transaction") || !hasMethod(tx, "_createPrismaPromise")) return undefined;
  let id: string | undefined;
  void tx._createPrismaPromise(async (transaction) => void (id = transaction?.id))?.then();
  if (id === undefined) return undefined;
  const transactions = transactionsOf(tx._engine);
  if (!transactions.has(id)) transactions.set(id, new PendingCalls(() => tx[scope]?.scopeState?.stack.length ?? 0));
  return transactions.get(id);
}

const supported = "pass a transaction of Prisma 7, or of Prisma 8 on PostgreSQL";

// Prisma itself refuses a transaction that has ended.
function opener(dialect: Dialect): Open<Transaction | Prisma8Transaction> {
  return (tx) => {
    if (dialect === "postgres" && isPrisma8(tx)) return openPrisma8(tx);
    if (hasMethod(tx, "$connect") || !hasMethod(tx, "$executeRawUnsafe")) {
      const recognized = hasMethod(tx, "$connect");
      throw refusalOf(tx, recognized, recognized ? "pass the argument of the callback of prisma.$transaction" : supported);
    }
    return {
      dialect,
      pending: pendingOf(tx as unknown as Internals),
      // A query of Prisma starts when then() is called.
      run: async ({ sql, args }) => (tx as Transaction).$executeRawUnsafe(sql, ...args).then((rows) => rows),
    };
  };
}

/** Writes events in a transaction of Prisma. */
export class Outbox extends AsyncOutbox<Transaction | Prisma8Transaction> {
  constructor(options: OutboxOptions & DialectOption = {}) {
    const { dialect = "postgres" } = options;
    super(opener(dialect), dialect, options);
  }
}

/** Applies each event once, in a transaction of Prisma. */
export class Inbox extends AsyncInbox<Transaction | Prisma8Transaction> {
  constructor(options: InboxOptions & DialectOption = {}) {
    const { dialect = "postgres" } = options;
    super(opener(dialect), dialect, options);
  }
}
