// MikroORM delays its statements until a flush. drivers.test.ts has what it shares with other libraries.
import { EntitySchema, MikroORM } from "@mikro-orm/postgresql";
import Knex from "knex";
import { Inbox, Outbox } from "postrider/mikro-orm";
import { afterAll, beforeEach, expect, test } from "vitest";
import { database } from "./drivers.js";

const outbox = new Outbox();
const inbox = new Inbox();
const event = { topic: "parcels", payload: {} };
const announced = 100;
const Parcel = new EntitySchema<{ id: number }>({
  name: "Parcel",
  properties: { id: { type: "integer", primary: true, autoincrement: false } },
  hooks: { afterCreate: [async ({ em, entity }) => void (entity.id === announced && (await outbox.write(em, { ...event, key: "hook" })))] },
});
const orm = await MikroORM.init({ clientUrl: database("POSTGRES"), entities: [Parcel] });
const { em } = orm;
const column = async (sql: string) => (await em.execute(sql)).flatMap(Object.values);

beforeEach(async () => void (await em.execute("CREATE TABLE IF NOT EXISTS parcel (id int PRIMARY KEY); DELETE FROM parcel; DELETE FROM outbox; DELETE FROM inbox")));
afterAll(() => em.execute("DROP TABLE parcel; DELETE FROM outbox").finally(() => orm.close()));

test("a write flushes first, and works in a hook of that flush", async () => {
  await em.fork().transactional(async (tx) => {
    tx.create(Parcel, { id: announced });
    await outbox.write(tx, { ...event, key: "after" });
  });
  expect(await column("SELECT key FROM outbox ORDER BY id")).toEqual(["hook", "after"]);
});

test("a failed handler's entities are dropped, and all others are stored", async () => {
  await em.fork().transactional(async (tx) => {
    tx.create(Parcel, { id: 1 });
    await expect(inbox.process(tx, "mail", { id: "throws" }, () => {
      tx.create(Parcel, { id: 2 });
      throw new Error("the handler fails");
    })).rejects.toThrow("the handler fails");
    await expect(inbox.process(tx, "mail", { id: "conflicts" }, () => tx.create(Parcel, { id: 1 }))).rejects.toThrow("duplicate key");
    await inbox.process(tx, "mail", { id: "good" }, () => tx.create(Parcel, { id: 3 }));
  });
  expect(await column("SELECT id FROM parcel ORDER BY id")).toEqual([1, 3]);
  expect(await column("SELECT identity FROM inbox")).toEqual(["good"]);
});

test("concurrent transactions can use the global EntityManager", async () => {
  const waiting: (() => void)[] = [];
  const meet = () => new Promise<void>((resolve) => waiting.push(resolve) === 2 && waiting.forEach((go) => go()));
  expect(await Promise.all(["1", "2"].map((id) => em.transactional(() => inbox.process(em, "mail", { id }, meet))))).toEqual([true, true]);
});

test("with flush: false, a write leaves the entities to the commit", async () => {
  await em.fork().transactional(async (tx) => {
    tx.create(Parcel, { id: announced });
    await new Outbox({ flush: false }).write(tx, { ...event, key: "before" });
  });
  expect(await column("SELECT key FROM outbox ORDER BY id")).toEqual(["before", "hook"]);
});

// Two versions of MikroORM cannot share node_modules, so an object stands in for the EntityManager.
test("the transaction can be one of Knex, as in MikroORM 6", async () => {
  const knex = Knex({ client: "pg", connection: database("POSTGRES") });
  await knex.transaction(async (tx) => {
    const manager = { getTransactionContext: () => tx, getPlatform: () => ({}), flush: async () => {}, clear() {} };
    await inbox.process(manager, "mail", { id: "1" }, () => outbox.write(manager, { ...event, key: "knex" }));
  }).finally(() => knex.destroy());
  expect(await column("SELECT key FROM outbox")).toEqual(["knex"]);
  expect(await column("SELECT identity FROM inbox")).toEqual(["1"]);
});
