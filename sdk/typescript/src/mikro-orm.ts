import { type KnexTransaction, type KyselyTransaction, openKnex, openKysely } from "./builders.js";
import { NoTransactionError } from "./errors.js";
import type { OutboxOptions } from "./event.js";
import { AsyncInbox, type InboxOptions } from "./inbox.js";
import { AsyncOutbox } from "./outbox.js";
import { refusalOf } from "./refusal.js";
import { dialectOf, endedHint, hasMethod, type Session } from "./session.js";

/** An `EntityManager`, inside `em.transactional` or after `em.begin`. */
export interface Transaction {
  getTransactionContext(): unknown;
  getPlatform(): object;
  flush(): Promise<void>;
  clear(): void;
}

/** The latest unfinished flush of each transaction. */
const flushes = new WeakMap<object, Promise<unknown>>();

async function flush(em: Transaction, tx: object): Promise<void> {
  // MikroORM resolves the first of several concurrent flushes last, which would reorder the events.
  const done = Promise.all([em.flush(), flushes.get(tx)]);
  flushes.set(tx, done);
  try {
    await done;
  } catch (error) {
    // A hook runs during a flush, and cannot start another. Only the message identifies this error.
    if (!String(error).includes("from inside lifecycle hook")) throw error;
  } finally {
    if (flushes.get(tx) === done) flushes.delete(tx);
  }
}

function open(em: Transaction): Session {
  const tx = hasMethod(em, "getTransactionContext") ? (em.getTransactionContext() as object | undefined) : undefined;
  if (!tx) throw refusalOf(em, hasMethod(em, "getTransactionContext"), "pass the argument of the callback of em.transactional, or call em.begin() first");
  // MikroORM 6 runs on Knex, and MikroORM 7 on Kysely.
  const session = hasMethod(tx, "isCompleted")
    ? openKnex(tx as KnexTransaction)
    : openKysely(tx as KyselyTransaction, dialectOf(em.getPlatform().constructor.name));
  return {
    ...session,
    async run(statement) {
      const { isCommitted, isRolledBack } = tx as Record<string, unknown>; // Kysely would throw an error of its own.
      if (isCommitted || isRolledBack) throw new NoTransactionError(endedHint);
      return session.run(statement);
    },
    identity: tx,
    flush: () => flush(em, tx),
    async isolate(work) {
      try {
        await work();
        await flush(em, tx);
      } catch (error) {
        em.clear(); // Otherwise the commit would flush the failed handler's changes.
        throw error;
      }
    },
  };
}

interface Options extends OutboxOptions {
  /** Whether `write` flushes first. Without that, a key's order needs its row to be locked already. Default true. */
  flush?: boolean;
}

/** Writes events in a transaction of MikroORM. */
export class Outbox extends AsyncOutbox<Transaction> {
  constructor({ flush = true, ...options }: Options = {}) {
    super(flush ? open : (em) => ({ ...open(em), flush: async () => {} }), "postgres", options);
  }
}

/**
 * Applies each event once, in a transaction of MikroORM. It flushes the `EntityManager` both before and
 * after it calls the function that applies the event, and clears the `EntityManager` after a failure.
 */
export class Inbox extends AsyncInbox<Transaction> {
  constructor(options: InboxOptions = {}) {
    super(open, "postgres", options);
  }
}
