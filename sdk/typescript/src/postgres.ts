import { openPostgres, type PostgresTransaction } from "./drivers.js";
import type { OutboxOptions } from "./event.js";
import { AsyncInbox, type InboxOptions } from "./inbox.js";
import { AsyncOutbox } from "./outbox.js";

export type { PostgresTransaction as Transaction };

/** Writes events in a transaction of postgres.js. */
export class Outbox extends AsyncOutbox<PostgresTransaction> {
  constructor(options: OutboxOptions = {}) {
    super(openPostgres, "postgres", options);
  }
}

/** Applies each event once, in a transaction of postgres.js. */
export class Inbox extends AsyncInbox<PostgresTransaction> {
  constructor(options: InboxOptions = {}) {
    super(openPostgres, "postgres", options);
  }
}
