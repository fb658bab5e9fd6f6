import Database from "better-sqlite3";
import { drizzle } from "drizzle-orm/better-sqlite3";
import { ForeignMessageError, NoTransactionError, TransactionEndedError } from "postrider";
import { Inbox, Outbox } from "postrider/better-sqlite3";
import { writtenEvents } from "postrider/testing";
import { afterAll, beforeEach, expect, test } from "vitest";
import { decodeVector } from "./clients.js";
import { database } from "./drivers.js";
import { checkInbox, checkRows, largeBatch } from "./shared.js";
import { type Case, text, thrown, vectors } from "./world.js";

const db = new Database(database("SQLITE"));
const outbox = new Outbox();
const inbox = new Inbox();
const event = { topic: "orders", payload: { id: 17 } };
const inTransaction = <T>(run: () => T) => db.transaction(run)();
const written = () => writtenEvents((sql) => db.prepare(sql).all(), { dialect: "sqlite" });
const identities = () => db.prepare("SELECT identity FROM inbox").pluck().all();

beforeEach(() => void db.exec("DELETE FROM outbox; DELETE FROM inbox"));
afterAll(() => void db.close());

test("a commit keeps the event, and a rollback drops it", async () => {
  const id = inTransaction(() => outbox.write(db, event));
  expect(() => inTransaction(() => {
    outbox.write(db, event);
    throw new Error("the application fails");
  })).toThrow("the application fails");
  expect(await written()).toMatchObject([{ id, json: { id: 17 } }]);
});

test("a batch beyond the limit on parameters keeps its order", () => {
  const ids = inTransaction(() => outbox.write(db, largeBatch));
  expect(db.prepare("SELECT event_id FROM outbox ORDER BY id").pluck().all().join()).toBe(ids.join());
});

test("the vectors' rows are stored", () =>
  checkRows("sqlite", (options, events) => inTransaction(() => new Outbox(options).write(db, events)), written));

test("a write outside a transaction is refused, also after an await inside one", async () => {
  expect(() => outbox.write(db, event)).toThrow(NoTransactionError);
  expect(() => inbox.process(db, "mail", { id: "1" }, () => {})).toThrow(NoTransactionError);
  let late: Promise<unknown> | undefined;
  inTransaction(() => void (late = Promise.resolve().then(() => outbox.write(db, event))));
  await expect(late).rejects.toThrow(NoTransactionError);
  expect(await written()).toEqual([]);
});

test("Drizzle's transaction includes writes on its client", async () => {
  const orm = drizzle({ client: db });
  const id = orm.transaction(() => outbox.write(orm.$client, event));
  expect(() => orm.transaction((tx) => {
    outbox.write(orm.$client, event);
    tx.rollback();
  })).toThrow("Rollback");
  expect(await written()).toMatchObject([{ id }]);
});

test("the inbox passes the vectors", () =>
  checkInbox(
    (c, consumer, message, handler) => inTransaction(() => new Inbox({ versions: c.versions }).process(db, consumer, message, handler)),
    async (sql) => (sql.startsWith("SELECT") ? (db.prepare(sql).all() as Case[]) : (db.exec(sql), [])),
  ));

test("the inbox refuses a handler that outlives or ends the transaction", () => {
  // @ts-expect-error An asynchronous handler does not compile.
  expect(() => inTransaction(() => inbox.process(db, "mail", { id: "1" }, async () => {}))).toThrow("asynchronous");
  expect(() => inTransaction(() => inbox.process(db, "mail", { id: "1" }, (): unknown => Promise.resolve()))).toThrow("asynchronous");
  expect(() => inTransaction(() => inbox.process(db, "mail", { id: "1" }, () => db.exec("ROLLBACK")))).toThrow(TransactionEndedError);
  expect(identities()).toEqual([]);
});

test("a failure that the caller catches leaves no trace, and the rest commits", async () => {
  inTransaction(() => {
    outbox.write(db, { ...event, key: "kept" });
    expect(() => inbox.process(db, "mail", { id: "1" }, () => {
      outbox.write(db, event);
      throw new Error("the handler fails");
    })).toThrow("the handler fails");
  });
  expect(identities()).toEqual([]);
  expect(await written()).toMatchObject([{ key: "kept" }]);
});

test("versions need a topic, or those of different topics would be compared", () => {
  const process = () => new Inbox({ versions: "skip_stale" }).process(db, "mail", { id: "1", key: "17", subjectVersion: 2 }, () => {});
  expect(thrown(() => inTransaction(process))).toMatchObject({ name: "FieldError", field: "topic" });
});

test("versions are kept by the topic that postrider consume names", () => {
  const inbox = new Inbox({ versions: "skip_stale" });
  const applied: number[] = [];
  for (const [topic, subjectVersion] of [["orders", 5], ["orders", 4], ["customers", 1]] as const) {
    const event = { id: String(subjectVersion), key: "17", subjectVersion, headers: { "postrider-topic": topic } };
    inTransaction(() => inbox.process(db, "mail", event, () => void applied.push(subjectVersion)));
  }
  expect(applied).toEqual([5, 1]);
});

test.each(vectors("identities"))("identity: $name", (c) => {
  const error = thrown(() => inTransaction(() => new Inbox({ idsPerSource: c.ids_per_source }).process(db, "mail", decodeVector(c), () => {})));
  expect(error instanceof ForeignMessageError || error?.field === "id").toBe(c.foreign);
  expect(identities()).toEqual(c.foreign ? [] : [text(c.identity)]);
});
