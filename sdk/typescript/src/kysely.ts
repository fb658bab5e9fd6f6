import { NoTransactionError } from "./errors.js";
import type { OutboxOptions } from "./event.js";
import { AsyncInbox, type InboxOptions } from "./inbox.js";
import type { Dialect } from "./names.js";
import { AsyncOutbox } from "./outbox.js";
import { type DialectOption, hasMethod, type Open } from "./session.js";

/** A `Transaction` or a `ControlledTransaction` of Kysely. A `Kysely` does not compile. */
export interface Transaction {
  readonly isTransaction: true;
  executeQuery(query: never): Promise<{ numAffectedRows?: bigint }>;
}

// Kysely itself refuses a transaction that has ended.
function opener(dialect: Dialect): Open<Transaction> {
  return (tx) => {
    if (!hasMethod(tx, "executeQuery") || !tx.isTransaction) {
      throw new NoTransactionError("pass the argument of the callback of db.transaction().execute");
    }
    return {
      dialect,
      async run({ sql, args }) {
        // This is what CompiledQuery.raw makes.
        const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
        const result = await tx.executeQuery({ sql, parameters: args, query, queryId: { queryId: "postrider" } } as never);
        return Number(result.numAffectedRows ?? -1);
      },
    };
  };
}

/** Writes events in a transaction of Kysely. */
export class Outbox extends AsyncOutbox<Transaction> {
  constructor(options: OutboxOptions & DialectOption = {}) {
    const { dialect = "postgres" } = options;
    super(opener(dialect), dialect, options);
  }
}

/** Applies each event once, in a transaction of Kysely. */
export class Inbox extends AsyncInbox<Transaction> {
  constructor(options: InboxOptions & DialectOption = {}) {
    const { dialect = "postgres" } = options;
    super(opener(dialect), dialect, options);
  }
}
