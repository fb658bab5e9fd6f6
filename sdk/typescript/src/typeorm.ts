import { NoTransactionError, TransactionEndedError } from "./errors.js";
import type { OutboxOptions } from "./event.js";
import { AsyncInbox, type InboxOptions } from "./inbox.js";
import { AsyncOutbox } from "./outbox.js";
import { PendingCalls, perObject } from "./pending.js";
import { refusalOf } from "./refusal.js";
import { dialectOf, endedHint, hasMethod, type Session } from "./session.js";

/** The `EntityManager` that `dataSource.transaction` passes, or a `QueryRunner` after `startTransaction`. */
export type Transaction = { readonly queryRunner?: object | undefined; save: unknown } | { readonly isTransactionActive: boolean };

interface QueryRunner {
  dataSource?: { options: { type: string } };
  /** The name of `dataSource` before TypeORM 1. */
  connection: { options: { type: string } };
  isTransactionActive: boolean;
  transactionDepth: number;
  query(sql: string, args: unknown[], structured: true): Promise<{ affected?: number }>;
  commitTransaction(): Promise<void>;
  rollbackTransaction(): Promise<void>;
}

const sessionOf = perObject((runner: QueryRunner): Session => {
  const dialect = dialectOf((runner.dataSource ?? runner.connection).options.type);
  const pending = new PendingCalls(() => runner.transactionDepth);
  const commit = runner.commitTransaction.bind(runner);
  const rollback = runner.rollbackTransaction.bind(runner);
  runner.commitTransaction = () => pending.beforeCommit().then(commit);
  runner.rollbackTransaction = () => pending.beforeRollback().then(rollback);

  // isTransactionActive stays true until the server answers. The statement is watched, and not
  // commitTransaction, because subscribers may still write in beforeTransactionCommit.
  let ending = false;
  const query = runner.query.bind(runner);
  runner.query = (sql, ...rest) => {
    if (sql !== "COMMIT" && sql !== "ROLLBACK") return query(sql, ...rest);
    ending = true;
    return query(sql, ...rest).finally(() => (ending = false));
  };

  return {
    dialect,
    pending,
    identity: runner,
    async run({ sql, args }) {
      if (ending || !runner.isTransactionActive) throw new NoTransactionError(endedHint);
      const { affected = -1 } = await runner.query(sql, args, true);
      // The transaction may have been ending before this session began to watch it.
      if (!runner.isTransactionActive) throw new TransactionEndedError("while the statement ran");
      return affected;
    },
  };
});

function open(tx: Transaction): Session {
  const runner: unknown = (tx as { queryRunner?: object } | null)?.queryRunner ?? tx;
  if (!hasMethod(runner, "commitTransaction")) {
    throw refusalOf(tx, hasMethod(tx, "getTreeRepository"), "pass the argument of the callback of dataSource.transaction, or a QueryRunner after startTransaction()");
  }
  return sessionOf(runner as QueryRunner);
}

/** Writes events in a transaction of TypeORM. */
export class Outbox extends AsyncOutbox<Transaction> {
  constructor(options: OutboxOptions = {}) {
    super(open, "postgres", options);
  }
}

/** Applies each event once, in a transaction of TypeORM. */
export class Inbox extends AsyncInbox<Transaction> {
  constructor(options: InboxOptions = {}) {
    super(open, "postgres", options);
  }
}
