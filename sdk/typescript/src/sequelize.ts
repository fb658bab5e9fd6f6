import { NoTransactionError } from "./errors.js";
import type { OutboxOptions } from "./event.js";
import { AsyncInbox, type InboxOptions } from "./inbox.js";
import { AsyncOutbox } from "./outbox.js";
import { guardCommit } from "./pending.js";
import { refusalOf } from "./refusal.js";
import { dialectOf, endedHint, hasMethod, type Session } from "./session.js";

/** A managed or unmanaged `Transaction` of Sequelize. A `Sequelize` does not compile. */
export interface Transaction {
  commit(): Promise<unknown>;
  rollback(): Promise<unknown>;
  afterCommit: unknown;
}

interface Internals extends Transaction {
  sequelize: { getDialect(): string; query(sql: string, options: object): Promise<number> };
  finished?: string;
  parent?: Internals;
}

function hasEnded(tx: Internals | undefined): boolean {
  return tx != null && (Boolean(tx.finished) || hasEnded(tx.parent));
}

// Sequelize takes $1 in every dialect, and also looks for it in quoted names.
function withNumbers(sql: string): string {
  let position = 0;
  return sql.replace(/"[^"]*"|`[^`]*`|\?/g, (match) => (match === "?" ? `$${++position}` : match.replace(/\B\$/g, () => "$$")));
}

function open(tx: Transaction): Session {
  if (!hasMethod(tx, "afterCommit")) throw refusalOf(tx, hasMethod(tx, "getQueryInterface"), "pass the argument of the callback of sequelize.transaction");
  const transaction = tx as Internals;
  return {
    dialect: dialectOf(transaction.sequelize.getDialect()),
    pending: guardCommit(tx),
    async run({ sql, args }) {
      if (hasEnded(transaction)) throw new NoTransactionError(endedHint);
      // This type of query returns the number of changed rows in every dialect.
      return transaction.sequelize.query(withNumbers(sql), { transaction, type: "BULKUPDATE", bind: args.length > 0 ? args : undefined });
    },
  };
}

/** Writes events in a transaction of Sequelize. */
export class Outbox extends AsyncOutbox<Transaction> {
  constructor(options: OutboxOptions = {}) {
    super(open, "postgres", options);
  }
}

/** Applies each event once, in a transaction of Sequelize. */
export class Inbox extends AsyncInbox<Transaction> {
  constructor(options: InboxOptions = {}) {
    super(open, "postgres", options);
  }
}
