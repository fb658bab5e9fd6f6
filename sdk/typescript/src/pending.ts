// An ORM sends a statement some time after the call, so a COMMIT can overtake a call that was not
// awaited. No ORM's hooks cover all its transactions, so the adapters wrap the method that commits.
//
// With Prisma 7, Knex, TypeORM, Sequelize, MikroORM and Kysely's startTransaction, the commit thus
// waits for a write that was not awaited, and fails if that write fails.
import { NoTransactionError, TransactionEndedError } from "./errors.js";

/** Reports when it gets a rejection handler. `await` calls `then` only on a subclass of Promise. */
class WatchedPromise<T> extends Promise<T> {
  onHandled: (() => void) | undefined;

  override then<A = T, B = never>(
    fulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    rejected?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    const next = super.then(fulfilled, rejected) as WatchedPromise<A | B>;
    if (rejected) this.onHandled?.();
    else next.onHandled = this.onHandled;
    return next;
  }
}

/** The unfinished calls of `write` and `process` in one transaction. */
export class PendingCalls {
  readonly #writes = new Set<Promise<unknown>>();
  readonly #handlers = new Set<{ depth: number }>();
  /** The errors of writes that have no rejection handler. */
  readonly #failures = new Map<{ depth: number }, unknown>();
  readonly #depth: () => number;

  /** `depth` returns the nesting level, for an ORM whose nested transactions share one commit method. */
  constructor(depth = () => 0) {
    this.#depth = depth;
  }

  get idle(): boolean {
    return this.#writes.size + this.#handlers.size + this.#failures.size === 0;
  }

  /** Tracks a write. The result is a new promise, so Node.js still reports an unhandled rejection. */
  addWrite<T>(write: Promise<T>): Promise<T> {
    this.#writes.add(write);
    const call = { depth: this.#depth(), handled: false };
    const result = new WatchedPromise<T>((resolve, reject) => {
      write.then((value) => {
        this.#writes.delete(write);
        resolve(value);
      }, (error: unknown) => {
        this.#writes.delete(write);
        // A write that missed its transaction must not fail the connection's next transaction.
        const late = error instanceof NoTransactionError || error instanceof TransactionEndedError;
        if (!call.handled && !late) this.#failures.set(call, error);
        reject(error);
      });
    });
    result.onHandled = () => {
      call.handled = true;
      this.#failures.delete(call);
    };
    return result;
  }

  /** Tracks a call of `process` until the returned function is called. */
  addHandler(): () => void {
    const handler = { depth: this.#depth() };
    this.#handlers.add(handler);
    return () => this.#handlers.delete(handler);
  }

  /** Waits for the writes, and throws if the transaction must not commit. */
  async beforeCommit(): Promise<void> {
    while (this.#writes.size > 0) await Promise.all(this.#writes);
    for (const [{ depth }, error] of this.#failures) if (depth >= this.#depth()) throw error;
    // Waiting for a handler would never end if the handler itself commits.
    if ([...this.#handlers].some(({ depth }) => depth >= this.#depth())) {
      throw new Error("inbox: the transaction cannot commit while a handler runs (hint: await process, and commit after it)");
    }
  }

  /** Waits for the writes, and forgets the failures at the current nesting level. */
  async beforeRollback(): Promise<void> {
    await this.writesSettled();
    for (const call of this.#failures.keys()) if (call.depth >= this.#depth()) this.#failures.delete(call);
  }

  /** Waits for the writes, whatever their outcome. A write that ran after a rollback would outlive it. */
  async writesSettled(): Promise<void> {
    while (this.#writes.size > 0) await Promise.allSettled(this.#writes);
  }
}

/** Returns a function that calls `build` once for each object. */
export function perObject<K extends object, V>(build: (key: K) => V): (key: K) => V {
  const built = new WeakMap<K, V>();
  return (key) => {
    if (!built.has(key)) built.set(key, build(key));
    return built.get(key) as V;
  };
}

interface Committer {
  commit(value?: unknown): PromiseLike<unknown>;
  rollback(error?: unknown): PromiseLike<unknown>;
}

/**
 * Makes a transaction of Knex or Sequelize wait for its pending calls before it commits. A rollback
 * need not wait, because both refuse statements as soon as it begins.
 */
export const guardCommit = perObject((tx: Committer) => {
  const pending = new PendingCalls();
  const commit = tx.commit.bind(tx);
  tx.commit = (value) => {
    if (pending.idle) return commit(value);
    const outcome = pending.beforeCommit().then(() => commit(value), async (error: unknown) => {
      await tx.rollback(error).then(undefined, () => {}); // After a deadlock, Sequelize has rolled back already.
      throw error;
    });
    outcome.catch(() => {}); // MikroORM ignores this promise, and gets the error from the rollback.
    return outcome;
  };
  return pending;
});
