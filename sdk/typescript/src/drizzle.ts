import { openMysql2, openPg, openPostgres } from "./drivers.js";
import type { OutboxOptions } from "./event.js";
import { AsyncInbox, type InboxOptions } from "./inbox.js";
import { AsyncOutbox } from "./outbox.js";
import { plainSqlHint, refusalOf } from "./refusal.js";
import { hasMethod, type Session } from "./session.js";

/** The argument of the callback of `db.transaction`. The database itself does not compile. */
export interface Transaction {
  rollback(): never;
  execute: unknown;
}

const entityKind = Symbol.for("drizzle:entityKind");
const drivers: Record<string, ((client: never) => Session) | undefined> = {
  NodePgTransaction: openPg,
  PostgresJsTransaction: openPostgres,
  MySql2Transaction: openMysql2,
};

// Drizzle runs queries on a transaction that has ended. The driver beneath it knows better.
function open(tx: Transaction): Session {
  if (!hasMethod(tx, "rollback")) throw refusalOf(tx, hasMethod(tx, "selectDistinct"), "pass the argument of the callback of db.transaction");
  const { constructor, session } = tx as unknown as { constructor: { [entityKind]?: string }; session: { client: never } };
  const kind = constructor[entityKind] ?? "this object";
  const openDriver = drivers[kind];
  if (!openDriver) {
    throw new TypeError(`${kind} is not a Drizzle transaction on pg, postgres.js or mysql2 (hint: for SQLite, pass db.$client to postrider/better-sqlite3 or postrider/node-sqlite; ${plainSqlHint})`);
  }
  return openDriver(session.client);
}

/** Writes events in a transaction of Drizzle. */
export class Outbox extends AsyncOutbox<Transaction> {
  constructor(options: OutboxOptions = {}) {
    super(open, "postgres", options);
  }
}

/** Applies each event once, in a transaction of Drizzle. */
export class Inbox extends AsyncInbox<Transaction> {
  constructor(options: InboxOptions = {}) {
    super(open, "postgres", options);
  }
}
