import { NoTransactionError } from "./errors.js";
import type { OutboxOptions } from "./event.js";
import { AsyncInbox, type InboxOptions } from "./inbox.js";
import type { Dialect } from "./names.js";
import { AsyncOutbox } from "./outbox.js";
import { type DialectOption, hasMethod, type Open } from "./session.js";

/** The argument of the callback of `prisma.$transaction`. A `PrismaClient` does not compile. */
export interface Transaction {
  $executeRawUnsafe(sql: string, ...args: unknown[]): PromiseLike<number>;
  $connect?: never;
}

// Prisma itself refuses a transaction that has ended.
function opener(dialect: Dialect): Open<Transaction> {
  return (tx) => {
    if (hasMethod(tx, "$connect") || !hasMethod(tx, "$executeRawUnsafe")) {
      throw new NoTransactionError("pass the argument of the callback of prisma.$transaction");
    }
    // A query of Prisma starts when then() is called.
    return { dialect, run: async ({ sql, args }) => tx.$executeRawUnsafe(sql, ...args).then((rows) => rows) };
  };
}

/** Writes events in a transaction of Prisma. */
export class Outbox extends AsyncOutbox<Transaction> {
  constructor(options: OutboxOptions & DialectOption = {}) {
    const { dialect = "postgres" } = options;
    super(opener(dialect), dialect, options);
  }
}

/** Applies each event once, in a transaction of Prisma. */
export class Inbox extends AsyncInbox<Transaction> {
  constructor(options: InboxOptions & DialectOption = {}) {
    const { dialect = "postgres" } = options;
    super(opener(dialect), dialect, options);
  }
}
