import { RowsError } from "./errors.js";
import { completer, type OutboxEvent, type OutboxOptions, type Row } from "./event.js";
import { type Insert, inserter } from "./insert.js";
import { type Dialect, tablesOf } from "./names.js";
import type { Key } from "./rules.js";
import { type Open, perDialect, type Session } from "./session.js";
import { noteWriter } from "./writers.js";

/** The method by which a stand-in for a transaction receives rows. See testing.ts. */
export const record = Symbol.for("postrider.record");

/** The part of writing that does not depend on whether a driver is synchronous. */
export class Writer {
  readonly complete: (events: readonly OutboxEvent<Key>[]) => Row[];
  readonly #dialects;

  constructor(dialect: Dialect, options: OutboxOptions) {
    this.complete = completer(options);
    this.#dialects = perDialect(dialect, (each) => {
      const tables = tablesOf(each, options);
      return { table: tables.outbox, inserts: inserter(tables) };
    });
    noteWriter(options.schema);
  }

  inserts(dialect: Dialect, rows: Row[]): Insert[] {
    return rows.length === 0 ? [] : this.#dialects(dialect).inserts(rows);
  }

  verify(dialect: Dialect, insert: Insert, count: number): void {
    if (count !== insert.rows) throw new RowsError(this.#dialects(dialect).table, insert.rows, count);
  }
}

export function recorderOf(tx: unknown): ((rows: Row[]) => void) | undefined {
  return (tx as { [record]?: (rows: Row[]) => void } | null | undefined)?.[record];
}

export function isMany(events: OutboxEvent<Key> | readonly OutboxEvent<Key>[]): events is readonly OutboxEvent<Key>[] {
  return Array.isArray(events);
}

export function idsOf(rows: Row[], many: boolean): string | string[] {
  return many ? rows.map((row) => row.id) : (rows[0] as Row).id;
}

/** Inserts events into an outbox table. It holds no connection, so one instance serves a process. */
export class AsyncOutbox<Tx> {
  readonly #open: Open<Tx>;
  readonly #writer: Writer;

  protected constructor(open: Open<Tx>, dialect: Dialect, options: OutboxOptions) {
    this.#open = open;
    this.#writer = new Writer(dialect, options);
  }

  /**
   * Inserts events, in their order, and returns their ids. They exist if and only if `tx` commits.
   *
   * An invalid event throws at once, not through the promise. So a forgotten `await` cannot
   * let the transaction commit without its event.
   */
  write(tx: Tx, event: OutboxEvent<Key>): Promise<string>;
  write(tx: Tx, events: readonly OutboxEvent<Key>[]): Promise<string[]>;
  write(tx: Tx, events: OutboxEvent<Key> | readonly OutboxEvent<Key>[]): Promise<string | string[]> {
    const recorder = recorderOf(tx);
    const session = recorder ? undefined : this.#open(tx);
    const rows = this.#writer.complete(isMany(events) ? events : [events]);
    const ids = idsOf(rows, isMany(events));
    recorder?.(rows);
    if (!session) return Promise.resolve(ids);
    const write = this.#insert(session, rows, ids);
    return session.pending?.addWrite(write) ?? write;
  }

  // One statement at a time: after a deadlock, MySQL would commit a queued statement by itself.
  async #insert<T>(session: Session, rows: Row[], ids: T): Promise<T> {
    // The changed rows must be locked before the event draws its id, or two transactions could swap their events.
    if (session.flush) await session.flush();
    const work = async (run: Session["run"]) => {
      for (const insert of this.#writer.inserts(session.dialect, rows)) {
        this.#writer.verify(session.dialect, insert, await run(insert));
      }
    };
    await (rows.length > 0 && session.holdCommit ? session.holdCommit(work) : work((insert) => session.run(insert)));
    return ids;
  }
}
