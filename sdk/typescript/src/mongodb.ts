import type { OutboxOptions } from "./event.js";
import type { InboxOptions } from "./inbox.js";
import type { Database, Session } from "./mongo-session.js";
import { MongoInbox, MongoOutbox, type Source } from "./mongo.js";
import { hasMethod } from "./session.js";

export type { Session as Transaction };

interface DriverSession extends Session {
  withTransaction<T>(work: () => Promise<T>, options?: object): Promise<T>;
  endSession(): Promise<unknown>;
}

/** A `Db` of the driver, from `client.db()`. */
interface Db<S> extends Database {
  client: { startSession(): S };
}

function sourceOf<S extends DriverSession>(db: Db<S>): Source<S> {
  if (!hasMethod(db, "command") || !hasMethod(db.client, "startSession")) {
    throw new TypeError("not a database of MongoDB's driver (hint: pass client.db(), or import from postrider/mongoose)");
  }
  return {
    hint: "pass the session inside the callback of session.withTransaction",
    database: () => db,
    async transaction(work, options) {
      const session = db.client.startSession();
      try {
        return await session.withTransaction(() => work(session), options);
      } finally {
        await session.endSession();
      }
    },
  };
}

/** Writes events in a transaction of MongoDB's driver. */
export class Outbox extends MongoOutbox {
  constructor(db: Db<DriverSession>, options: OutboxOptions = {}) {
    super(sourceOf(db), options);
  }
}

/** Applies each event once, in a transaction of MongoDB's driver. */
export class Inbox<S extends DriverSession> extends MongoInbox<S> {
  constructor(db: Db<S>, options: InboxOptions = {}) {
    super(sourceOf(db), options);
  }
}
