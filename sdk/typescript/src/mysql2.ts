import { openMysql2, type Mysql2Transaction } from "./drivers.js";
import type { OutboxOptions } from "./event.js";
import { AsyncInbox, type InboxOptions } from "./inbox.js";
import { AsyncOutbox } from "./outbox.js";

export type { Mysql2Transaction as Transaction };

/** Writes events in a transaction of mysql2. */
export class Outbox extends AsyncOutbox<Mysql2Transaction> {
  constructor(options: OutboxOptions = {}) {
    super(openMysql2, "mysql", options);
  }
}

/** Applies each event once, in a transaction of mysql2. */
export class Inbox extends AsyncInbox<Mysql2Transaction> {
  constructor(options: InboxOptions = {}) {
    super(openMysql2, "mysql", options);
  }
}
