// The vectors that need a database, for synchronous and asynchronous drivers alike.
import { type Dialect, GapError, type InboxMessage, type OutboxEvent, type OutboxOptions } from "postrider";
import type { WrittenEvent } from "postrider/testing";
import { expect } from "vitest";
import { bytes, type Case, eventOf, mapValues, text, vectors } from "./world.js";

type Write = (options: OutboxOptions, events: OutboxEvent[]) => unknown;

export async function checkRows(dialect: Dialect, write: Write, read: () => Promise<WrittenEvent[]>): Promise<void> {
  const cases = vectors("rows");
  for (const c of cases) await write({ maxHeaders: c.config?.max_headers, trace: () => c.trace }, [eventOf(c.event)]);
  const plain = cases.filter((c) => !c.config && !c.trace);
  const narrow = plain.filter(({ event: e }) => !e.content_type && !e.headers && !e.subject_version && !e.available_at);
  for (const batch of [plain, narrow]) await write({}, batch.map((c) => eventOf(c.event)));

  const got = await read();
  const want = [...cases, ...plain, ...narrow];
  expect(got).toHaveLength(want.length);
  want.forEach(({ name, row }, i) => {
    const event = got[i]!;
    expect({ ...event, json: undefined, payload: event.payload?.toString("base64"), headers: Object.entries(event.headers).sort() }, name).toEqual({
      id: row.event_id, topic: text(row.topic), key: text(row.key), type: text(row.type), contentType: text(row.content_type),
      payload: row.payload === null ? undefined : bytes(row.payload).toString("base64"),
      headers: Object.entries(mapValues(row.headers ?? {}, text)).sort(),
      schemaVersion: row.schema_version, subjectVersion: row.subject_version && BigInt(row.subject_version),
      availableAt: row.available_at && new Date(dialect === "sqlite" ? Number(row.available_at.sqlite) : row.available_at[dialect].replace(/Z?$/, "Z")),
    });
  });
}

type Process = (c: Case, consumer: string, message: InboxMessage, handler: () => void) => unknown;

export async function checkInbox(process: Process, query: (sql: string) => Promise<Case[]>): Promise<void> {
  for (const c of vectors("inbox")) {
    await query("DELETE FROM inbox");
    await query("DELETE FROM inbox_version");
    for (const d of c.deliveries) {
      let ran = false;
      const message = { id: text(d.id), topic: text(d.topic) ?? "", key: text(d.key), subjectVersion: BigInt(d.subject_version ?? 0) };
      const outcome = (async () => process(c, text(d.consumer), message, () => void (ran = true)))();
      if (d.error?.code === "gap") await expect(outcome, c.name).rejects.toThrow(GapError);
      else if (d.error) await expect(outcome, c.name).rejects.toMatchObject(d.error);
      else expect(await outcome, c.name).toBe(d.applied);
      expect(ran, c.name).toBe(d.applied ?? false);
    }
    const rows = Array.from(await query("SELECT consumer, identity FROM inbox"), (row) => `${Buffer.from(row.consumer)} ${Buffer.from(row.identity)}`);
    expect(rows.sort(), c.name).toEqual(c.rows.map((row: Case) => `${text(row.consumer)} ${text(row.identity)}`).sort());
  }
}

/** More parameters than any of the databases takes in one statement. */
export const largeBatch = Array.from({ length: 6600 }, (_, i) => ({ topic: "t", key: `${i}`, payload: "", schemaVersion: 1 }));
