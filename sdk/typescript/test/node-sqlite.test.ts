import { DatabaseSync } from "node:sqlite";
import { RetryLaterError, TransactionEndedError, UnsupportedClientError } from "postrider";
import { Inbox, Outbox } from "postrider/node-sqlite";
import { writtenEvents } from "postrider/testing";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { verdictOf } from "../src/failure.js";
import { database } from "./drivers.js";
import { checkInbox, checkRows, largeBatch } from "./shared.js";
import { type Case, thrown } from "./world.js";

const connect = (options = {}) => new DatabaseSync(database("SQLITE"), options);
const event = { topic: "orders", payload: { id: 17 } };

describe("node:sqlite", () => {
  let db: DatabaseSync;
  const written = () => writtenEvents((sql) => db.prepare(sql).all(), { dialect: "sqlite" });

  function inTransaction<T>(run: () => T, end = "COMMIT"): T {
    db.exec("BEGIN IMMEDIATE");
    try {
      const result = run();
      db.exec(end);
      return result;
    } finally {
      if (db.isTransaction) db.exec("ROLLBACK");
    }
  }

  beforeEach(() => {
    db = connect();
    db.exec("DELETE FROM outbox; DELETE FROM inbox");
  });
  afterEach(() => db.close());

  test.each([false, true])("a commit keeps the event, and a rollback drops it (readBigInts: %s)", async (readBigInts) => {
    db.close();
    db = connect({ readBigInts });
    const id = inTransaction(() => new Outbox().write(db, event));
    inTransaction(() => new Outbox().write(db, event), "ROLLBACK");
    expect(await written()).toMatchObject([{ id, json: { id: 17 } }]);
  });

  test("a write gives a busy timeout to a connection that has none", () => {
    for (const [before, after] of [[0, 5000], [7, 7]]) {
      const other = connect({ timeout: before });
      other.exec("BEGIN IMMEDIATE");
      new Outbox().write(other, event);
      other.exec("ROLLBACK");
      expect(other.prepare("PRAGMA busy_timeout").get()).toEqual({ timeout: after });
      other.close();
    }
  });

  test("a database that was closed and opened again takes events", async () => {
    inTransaction(() => new Outbox().write(db, event));
    db.close();
    db.open();
    inTransaction(() => new Outbox().write(db, event));
    expect(await written()).toHaveLength(2);
  });

  test("a batch beyond the limit on parameters keeps its order", () => {
    const ids = inTransaction(() => new Outbox().write(db, largeBatch));
    expect(db.prepare("SELECT event_id FROM outbox ORDER BY id").all().map((row) => row.event_id).join()).toBe(ids.join());
  });

  test("the vectors' rows are stored", () =>
    checkRows("sqlite", (options, events) => inTransaction(() => new Outbox(options).write(db, events)), written));

  test("an empty payload is no tombstone", () => {
    const payloads = ["", new Uint8Array(0), new Uint8Array(new ArrayBuffer(0)), new TextEncoder().encode("")];
    inTransaction(() => new Outbox().write(db, payloads.map((payload) => ({ topic: "orders", payload }))));
    expect(db.prepare("SELECT length(payload) AS bytes FROM outbox").all().map((row) => row.bytes)).toEqual([0, 0, 0, 0]);
  });

  test("the inbox passes the vectors", () =>
    checkInbox(
      (c, consumer, message, handler) => inTransaction(() => new Inbox({ versions: c.versions }).process(db, consumer, message, handler)),
      async (sql) => db.prepare(sql).all() as Case[],
    ));

  test("a missing transaction, an ended one and a version that cannot tell each have their error", () => {
    expect(() => new Outbox().write(db, event)).toThrow(/^no transaction/);
    expect(() => inTransaction(() => new Inbox().process(db, "mail", { id: "1" }, () => db.exec("ROLLBACK")))).toThrow(TransactionEndedError);
    expect(() => new Outbox().write({ prepare: db.prepare } as never, event)).toThrow(UnsupportedClientError);
  });

  test("a locked database is an outage, and a broken constraint is none", () => {
    const other = connect();
    expect(verdictOf(inTransaction(() => thrown(() => other.exec("BEGIN IMMEDIATE"))))).toBeInstanceOf(RetryLaterError);
    other.close();
    const refusal = thrown(() => db.exec("INSERT INTO outbox (topic) VALUES (NULL)"));
    expect([refusal.code, verdictOf(refusal)]).toEqual(["ERR_SQLITE_ERROR", undefined]);
  });
});
