import { NoTransactionError } from "./errors.js";
import type { OutboxEvent, OutboxOptions } from "./event.js";
import type { InboxOptions } from "./inbox.js";
import type { Database, Session } from "./mongo-session.js";
import { MongoInbox, MongoOutbox, type Source } from "./mongo.js";
import type { Key } from "./rules.js";
import { hasMethod } from "./session.js";

export type { Session as Transaction };

/** A `Connection` of Mongoose, such as `mongoose.connection`. It need not be open yet. */
interface Connection<S> {
  db: Database | undefined;
  startSession(): Promise<S>;
  transaction<T>(work: (session: S) => Promise<T>, options?: object): Promise<T>;
}

interface Internals {
  base?: { transactionAsyncLocalStorage?: { getStore(): { session?: Session } | undefined } };
}

const hint = "pass the argument of the callback of connection.transaction, before that callback ends";

function sourceOf<S>(connection: Connection<S>): Source<S> {
  if (!hasMethod(connection, "transaction")) throw new TypeError("not a connection of Mongoose (hint: pass mongoose.connection)");
  return {
    hint,
    database() {
      if (!connection.db) throw new NoTransactionError("the connection that you gave to Postrider is not open; pass the one that starts the session");
      return connection.db;
    },
    // Unlike withTransaction, this sets the implicit session, and restores saved documents before a retry.
    transaction: (work, options) => connection.transaction(work, options),
  };
}

type Events = OutboxEvent<Key> | readonly OutboxEvent<Key>[];

/** Writes events in a transaction of Mongoose. */
export class Outbox extends MongoOutbox {
  readonly #connection: Internals;

  constructor(connection: Connection<Session>, options: OutboxOptions = {}) {
    super(sourceOf(connection), options);
    this.#connection = connection as Internals;
  }

  /** Without a session, this uses the implicit one of Mongoose's option `transactionAsyncLocalStorage`. */
  override write(event: OutboxEvent<Key>): Promise<string>;
  override write(events: readonly OutboxEvent<Key>[]): Promise<string[]>;
  override write(session: Session, event: OutboxEvent<Key>): Promise<string>;
  override write(session: Session, events: readonly OutboxEvent<Key>[]): Promise<string[]>;
  override write(...args: [Events] | [Session, Events]): Promise<string | string[]> {
    const [session, events] = args.length === 2 ? args : [this.#connection.base?.transactionAsyncLocalStorage?.getStore()?.session, args[0]];
    if (!session) throw new NoTransactionError(hint);
    return super.write(session, events as OutboxEvent<Key>);
  }
}

/** Applies each event once, in a transaction of Mongoose. */
export class Inbox<S extends Session> extends MongoInbox<S> {
  constructor(connection: Connection<S>, options: InboxOptions = {}) {
    super(sourceOf(connection), options);
  }
}
