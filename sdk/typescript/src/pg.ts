import { openPg, type PgTransaction } from "./drivers.js";
import type { OutboxOptions } from "./event.js";
import { AsyncInbox, type InboxOptions } from "./inbox.js";
import { AsyncOutbox } from "./outbox.js";

export type { PgTransaction as Transaction };

/** Writes events in a transaction of pg. */
export class Outbox extends AsyncOutbox<PgTransaction> {
  constructor(options: OutboxOptions = {}) {
    super(openPg, "postgres", options);
  }
}

/** Applies each event once, in a transaction of pg. */
export class Inbox extends AsyncInbox<PgTransaction> {
  constructor(options: InboxOptions = {}) {
    super(openPg, "postgres", options);
  }
}
