/* eslint-disable @typescript-eslint/no-explicit-any -- three copies of the driver have three sets of types */
import { createHash } from "node:crypto";
import { inspect } from "node:util";
import { Decimal128, Long, MongoClient, ObjectId, Timestamp, UUID } from "mongodb";
import { Mongoose } from "mongoose";
import { Mongoose as OldMongoose } from "mongoose-old";
import { GapError, NoTransactionError, TransactionEndedError, ValidationError } from "postrider";
import * as forDriver from "postrider/mongodb";
import * as forMongoose from "postrider/mongoose";
import * as forPg from "postrider/pg";
import { Recorder, writtenDocuments } from "postrider/testing";
import { afterAll, beforeEach, describe, expect, test, vi } from "vitest";
import { requestProgress } from "../src/progress.js";
import { bytes, eventOf, mapValues, setting, text, vectors } from "./world.js";

const url = setting("MONGODB");
const client = new MongoClient(url);
const db = client.db();
await db.createCollection("changes");
afterAll(() => client.close());

const event = { topic: "orders", key: "17", payload: { card: "secret" } };
const majority = { writeConcern: { w: "majority" } };
const count = (name: string) => db.collection(name).countDocuments();
const counts = async () => [await count("changes"), await count("outbox"), await count("inbox")];
const clear = () => Promise.all(["outbox", "inbox", "inbox_version", "changes"].map((name) => db.collection(name).deleteMany({})));
beforeEach(async () => void (await clear()));

async function mongooseWorld(mongoose: any) {
  const connection = await mongoose.createConnection(url).asPromise();
  return { library: forMongoose as any, source: connection, own: connection.getClient(), elsewhere: connection.useDb("unmigrated") };
}

async function driverWorld() {
  // No option of the application may alter a document.
  const own = new MongoClient(url, { checkKeys: true, promoteLongs: false, pkFactory: { createPk: () => crypto.randomUUID() } });
  return { library: forDriver as any, source: own.db(), own, elsewhere: own.db("unmigrated") };
}

// The launcher runs this file once with the driver, and in the full tier once more with Mongoose.
// Mongoose 8 has another major version of bson.
const worlds: Record<string, any> = process.env.SDK_TEST_MONGOOSE
  ? { "Mongoose 9": await mongooseWorld(new Mongoose()), "Mongoose 8": await mongooseWorld(new OldMongoose()) }
  : { "the driver": await driverWorld() };

describe.each(Object.entries(worlds))("MongoDB with %s", (_, { library, source, own, elsewhere }) => {
  afterAll(() => own.close());
  const outbox = new library.Outbox(source);
  const inbox = new library.Inbox(source);
  const transaction = (work: (session: any) => Promise<unknown>, options?: object) => own.withSession((s: any) => s.withTransaction(work, options));
  const change = (session: any, _id: unknown = crypto.randomUUID()) => own.db().collection("changes").insertOne({ _id }, { session });

  test("the vectors of rows", async () => {
    for (const { name, event, trace, config, row } of vectors("rows")) {
      const writer = new library.Outbox(source, { maxHeaders: config?.max_headers, trace: () => trace });
      await transaction((session) => writer.write(session, eventOf(event)));
      const [stored] = await db.collection("outbox").find().toArray();
      expect(stored!.seq, name).toBeInstanceOf(Timestamp);
      expect(stored!.lane, name).toBe(createHash("sha256").update(text(row.key) || bytes({ hex: row.event_id.replaceAll("-", "") })).digest()[0]);
      const optional = ["type", "schema_version", "subject_version", "headers", "available_at"].filter((field) => row[field] !== null);
      expect(Object.keys(stored!).sort(), name).toEqual(
        ["_id", "seq", "event_id", "lane", "topic", "key", "payload", "content_type", "created_at", ...optional].sort());
      const [{ payload, headers, ...written }] = (await writtenDocuments(db.collection("outbox"))) as any;
      expect(row.payload === null ? payload === null : bytes(row.payload).equals(payload), name).toBe(true);
      expect(Object.entries(headers).sort(), name).toEqual(Object.entries(mapValues(row.headers ?? {}, text)).sort());
      expect(written, name).toMatchObject({
        id: row.event_id, topic: text(row.topic), key: text(row.key), type: text(row.type), contentType: text(row.content_type),
        schemaVersion: row.schema_version, subjectVersion: row.subject_version && BigInt(row.subject_version),
        availableAt: row.available_at && new Date(Number(row.available_at.sqlite)),
      });
      await db.collection("outbox").deleteMany({});
    }
  });

  test("the vectors of the inbox", async () => {
    for (const { name, versions, deliveries, rows } of vectors("inbox")) {
      for (const { consumer, id, topic, key, subject_version: version, applied, error } of deliveries) {
        const before = await count("changes");
        const message = { id: text(id), topic, key, subjectVersion: version && BigInt(version) };
        const outcome = new library.Inbox(source, { versions }).processAndCommit(text(consumer), message, change);
        if (!error) expect(await outcome, name).toBe(applied);
        else if (error.code === "gap") await expect(outcome, name).rejects.toThrow(GapError);
        else await expect(outcome, name).rejects.toMatchObject(error);
        expect(await count("changes"), name).toBe(before + (applied ? 1 : 0));
      }
      const stored = await db.collection("inbox").find({ applied_at: { $type: "date" } }).toArray();
      expect(stored.map(({ _id }) => JSON.stringify(_id)).sort(), name).toEqual(
        rows.map((row: any) => JSON.stringify({ consumer: text(row.consumer), event: text(row.identity) })).sort());
      await clear();
    }
  });

  test("header names that mean something to MongoDB or the driver are kept", async () => {
    const headers = { $set: "1", "a.b": "2", _bsontype: "Long" };
    await transaction((session) => outbox.write(session, { ...event, headers }));
    expect(await writtenDocuments(db.collection("outbox"))).toMatchObject([{ headers }]);
  });

  test("an event commits or rolls back with its change", async () => {
    const work = async (session: any) => [await change(session), await outbox.write(session, event)];
    await expect(transaction(async (session) => work(session).then(() => Promise.reject(new Error("no"))))).rejects.toThrow("no");
    expect(await counts()).toEqual([0, 0, 0]);
    await transaction(work);
    expect(await counts()).toEqual([1, 1, 0]);
  });

  test("a batch beyond the size of a command keeps its order", async () => {
    const events = Array.from({ length: 17 }, () => ({ ...event, payload: Buffer.alloc(1 << 20) }));
    const ids = await transaction((session) => outbox.write(session, events));
    const stored = await db.collection("outbox").find({}, { sort: { seq: 1 }, projection: { event_id: 1 } }).toArray();
    expect(stored.map((each) => String(each.event_id))).toEqual(ids);
  });

  test("a payload must fit into a document", async () => {
    const generous = new library.Outbox(source, { maxPayload: 32 << 20 });
    await transaction(async (session) => {
      expect(() => generous.write(session, { ...event, payload: Buffer.alloc((15 << 20) + 1) })).toThrow(ValidationError);
      await generous.write(session, { ...event, payload: Buffer.alloc(15 << 20) });
    });
    expect(await count("outbox")).toBe(1);
  });

  test("only an open transaction is accepted", async () => {
    const [idle, committed, aborted, ended] = Array.from({ length: 4 }, () => own.startSession());
    for (const session of [committed, aborted, ended]) session.startTransaction(majority);
    await Promise.all([committed.commitTransaction(), aborted.abortTransaction(), ended.endSession()]);
    for (const wrong of [undefined, null, own, source, idle, committed, aborted, ended]) {
      expect(() => outbox.write(wrong, event)).toThrow(NoTransactionError);
      await expect(inbox.process(wrong, "c", { id: "1" }, change)).rejects.toThrow(NoTransactionError);
    }
    await expect(client.withSession((s) => s.withTransaction(() => outbox.write(s, event)))).rejects.toThrow(/another MongoClient/);
    expect(await counts()).toEqual([0, 0, 0]);
  });

  test("an invalid event leaves the transaction usable", async () => {
    await transaction(async (session) => {
      expect(() => outbox.write(session, [event, { ...event, topic: "" }])).toThrow(ValidationError);
      await outbox.write(session, event);
    });
    expect(await count("outbox")).toBe(1);
  });

  test("a database without the collections is refused, and a caught refusal prevents the commit", async () => {
    await expect(transaction(async (session) => {
      await change(session);
      await expect(new library.Outbox(elsewhere).write(session, event)).rejects.toThrow(/unmigrated.outbox does not exist.*postrider migrate up/);
    })).rejects.toThrow(TransactionEndedError);
    await expect(new library.Inbox(elsewhere).processAndCommit("c", { id: "1" }, change)).rejects.toThrow("unmigrated.inbox does not exist");
    expect(await counts()).toEqual([0, 0, 0]);
    expect(await client.db("unmigrated").listCollections().toArray()).toEqual([]);
  });

  test("the server's refusal does not quote the event", async () => {
    await db.createCollection("strict", { validator: { key: "other" } });
    const error = await transaction((session) => new library.Outbox(source, { table: "strict" }).write(session, { ...event, key: "secret" })).catch((e: unknown) => e);
    expect(error).toMatchObject({ code: 121 });
    expect(inspect(error, { depth: null })).not.toContain("secret");
  });

  test("a unique index or a refused version does not quote the key", async () => {
    await db.collection("picky").createIndex({ key: 1 }, { unique: true });
    await db.createCollection("picky_version", { validator: { version: 0 } });
    const secret = { ...event, key: "secret" };
    const picky = new library.Inbox(source, { inbox: "picky", versions: "skip_stale" });
    const errors = [
      await transaction((session) => new library.Outbox(source, { table: "picky" }).write(session, [secret, secret])).catch((e: unknown) => e),
      await picky.processAndCommit("c", { ...secret, id: "1", subjectVersion: 1 }, change).catch((e: unknown) => e),
    ];
    expect(errors).toMatchObject([{ code: 11000 }, { code: 121 }]);
    expect(inspect(errors, { depth: null })).not.toContain("secret");
  });

  test("a missing privilege does not quote the event", async () => {
    const refusal = Object.assign(new Error('not authorized to execute command { documents: [ { key: "secret" } ] }'), { code: 13 });
    await transaction((session) => outbox.write(session, event)); // The check of the migration is cached.
    const command = vi.spyOn(Object.getPrototypeOf(own.db()), "command").mockRejectedValueOnce(refusal);
    const error = await transaction((session) => outbox.write(session, event)).catch((e: unknown) => e);
    command.mockRestore();
    expect(error).toMatchObject({ code: 13 });
    expect(inspect(error, { depth: null })).not.toContain("secret");
  });

  test.each([false, true])("a handler that keeps ignoring a failed write fails soon (it writes on: %s)", async (writesOn) => {
    await change(undefined, 1);
    let runs = 0;
    const outcome = inbox.processAndCommit("c", { id: "1" }, async (session: any) => {
      expect(++runs).toBeLessThanOrEqual(3);
      await change(session, 1).catch(() => {});
      if (writesOn) await change(session);
    });
    await expect(outcome).rejects.toThrow(/failed write/);
    expect([runs, await counts()]).toEqual([3, [1, 0, 0]]);
  });

  test.each([false, true])("after the server has aborted, withTransaction writes the event once (error caught: %s)", async (caught) => {
    let attempts = 0;
    await transaction(async (session) => {
      await change(session, 1);
      if (++attempts === 1) await expect(change(session, 1)).rejects.toThrow("duplicate key");
      await outbox.write(session, event).catch((error: unknown) => caught || Promise.reject(error));
    });
    expect([attempts, ...(await counts())]).toEqual([2, 1, 1, 0]);
  });

  test("a commit waits for a write that was not awaited", async () => {
    await transaction(async (session) => void new library.Outbox(source).write(session, event));
    expect(await count("outbox")).toBe(1);
  });

  test("a command that the driver sends after the rollback is refused", async () => {
    const session = own.startSession();
    const real = own.db();
    const late = Object.assign(Object.create(real), {
      async command(command: any, options: object) {
        if (command.insert) await session.abortTransaction();
        return real.command(command, options);
      },
    });
    session.startTransaction();
    await change(session);
    await expect(new forDriver.Outbox(late).write(session, event)).rejects.toThrow(/autocommit/);
    await session.endSession();
    expect(await counts()).toEqual([0, 0, 0]);
  });

  test("the inbox joins only a transaction that commits with a majority", async () => {
    const process = (session: any) => inbox.process(session, "c", { id: "1" }, change);
    await expect(transaction(process)).rejects.toThrow(/writeConcern/);
    await expect(transaction(process, { writeConcern: { w: 1 } })).rejects.toThrow(/writeConcern/);
    expect([await transaction(process, majority), await transaction(process, majority)]).toEqual([true, false]);
    expect(await counts()).toEqual([1, 0, 1]);
  });

  test("a handler that fails, commits or aborts leaves no claim, even if the caller catches the error", async () => {
    for (const end of [() => Promise.reject(new Error("no")), (s: any) => s.commitTransaction(), (s: any) => s.abortTransaction()]) {
      const handler = async (session: any) => [await change(session), await end(session)];
      await expect(inbox.processAndCommit("c", { id: "1" }, handler)).rejects.toThrow();
      const session = own.startSession();
      session.startTransaction(majority);
      await expect(inbox.process(session, "c", { id: "1" }, handler)).rejects.toThrow();
      await expect(session.commitTransaction()).rejects.toThrow(TransactionEndedError);
      await session.endSession();
      expect(await counts()).toEqual([0, 0, 0]);
    }
  });

  test("a concurrent duplicate is retried, and its commit waits for a majority", async () => {
    const watched = new MongoClient(url, { monitorCommands: true, w: 1, readPreference: "secondaryPreferred" });
    const [claimed, conflict] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const commits: unknown[] = [];
    watched.on("commandFailed", conflict.resolve);
    watched.on("commandStarted", ({ commandName, command }) => commandName === "commitTransaction" && commits.push(command.writeConcern.w));
    const first = inbox.processAndCommit("c", { id: "1" }, async (session: any) => [await change(session), claimed.resolve(), await conflict.promise]);
    await claimed.promise;
    const second = new forDriver.Inbox(watched.db()).processAndCommit("c", { id: "1" }, () => expect.unreachable());
    expect(await Promise.all([first, second])).toEqual([true, false]);
    expect(commits).toEqual(["majority"]);
    await watched.close();
  });

  test("a webhook receiver learns the outcome", async () => {
    for (const state of ["applied", "skipped"]) {
      const progress = {};
      await requestProgress.run(progress, () => inbox.processAndCommit("c", { id: "1" }, change));
      expect(progress).toEqual({ state });
    }
  });
});

test.each([["9", Mongoose], ["8", OldMongoose]])("Mongoose %s: the implicit session is used", async (_, Class: any) => {
  const mongoose = new Class({ transactionAsyncLocalStorage: true });
  const outbox = new forMongoose.Outbox(mongoose.connection); // before it is open
  const inbox = new forMongoose.Inbox(mongoose.connection);
  const Change = mongoose.model("Change", new mongoose.Schema({}));
  await mongoose.connect(url);
  const work = async () => [await Change.create({}), await outbox.write(event)];
  expect(() => outbox.write(event)).toThrow(NoTransactionError);
  await expect(inbox.processAndCommit("c", { id: "1" }, () => work().then(() => Promise.reject(new Error("no"))))).rejects.toThrow("no");
  expect(await counts()).toEqual([0, 0, 0]);
  await inbox.processAndCommit("c", { id: "1" }, work);
  await mongoose.connection.transaction(work);
  expect(await counts()).toEqual([2, 2, 1]);
  await mongoose.disconnect();
});

test("a wrong argument or entry point is named", () => {
  expect(() => new forDriver.Outbox(client as any)).toThrow("client.db()");
  expect(() => new forMongoose.Outbox(new Mongoose() as any)).toThrow("mongoose.connection");
  expect(() => new forDriver.Outbox(db, { schema: "events" })).toThrow("not used on MongoDB");
  expect(() => new forPg.Outbox().write(client.startSession() as any, event)).toThrow("postrider/mongodb");
});

test("a Recorder stands in for a session", async () => {
  const recorder = new Recorder();
  await new forDriver.Outbox(db).write(recorder.transaction(), event);
  expect(recorder.events).toMatchObject([{ topic: "orders", json: event.payload }]);
});

test("the driver's own types are keys and payloads, and a test sees them before the commit", async () => {
  const [id, uuid] = [new ObjectId(), new UUID()];
  const payload = { id, uuid, total: new Decimal128("12.50"), count: Long.MAX_VALUE.toBigInt(), long: Long.ONE };
  const json = { id: id.toHexString(), uuid: uuid.toHexString(), total: { $numberDecimal: "12.50" }, count: "9223372036854775807", long: { low: 1, high: 0 } };
  await client.withSession(async (session) => {
    session.startTransaction();
    await new forDriver.Outbox(db).write(session, [id, uuid].map((key) => ({ topic: "orders", key, payload })));
    expect(await writtenDocuments(db.collection("outbox"), session)).toMatchObject([{ key: json.id, json }, { key: json.uuid, json }]);
  });
  expect(await count("outbox")).toBe(0);
});
