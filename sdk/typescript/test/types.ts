// Compiled, never run. Each driver's transaction must compile, and its pool must not.
import type Database from "better-sqlite3";
import type { MySql2Database } from "drizzle-orm/mysql2";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import type { PostgresJsDatabase } from "drizzle-orm/postgres-js";
import type { ControlledTransaction, Kysely } from "kysely";
import type { ClientSession, MongoClient } from "mongodb";
import type { Connection } from "mongoose";
import type mysql from "mysql2/promise";
import type pg from "pg";
import type { Sql } from "postgres";
import type { OutboxEvent, ReceivedEvent } from "postrider";
import * as forSqlite from "postrider/better-sqlite3";
import { forward, job } from "postrider/bullmq";
import * as forDrizzle from "postrider/drizzle";
import * as forKnex from "postrider/knex";
import * as forKysely from "postrider/kysely";
import * as forMongodb from "postrider/mongodb";
import * as forMongoose from "postrider/mongoose";
import * as forMysql2 from "postrider/mysql2";
import * as forPg from "postrider/pg";
import * as forPostgres from "postrider/postgres";
import * as forPrisma from "postrider/prisma";
import { type RelayedEvent, startRelay } from "postrider/relay";
import * as forSequelize from "postrider/sequelize";
import { writtenDocuments } from "postrider/testing";
import * as forTypeOrm from "postrider/typeorm";
import { expressWebhook } from "postrider/webhook";
import type { PrismaClient } from "prisma-client-postgresql";

const event = { topic: "orders", payload: {} };

export async function drivers(pool: pg.Pool, client: pg.Client, sql: Sql, my: mysql.Pool, connection: mysql.Connection, db: Database.Database) {
  const id: string = await new forPg.Outbox().write(await pool.connect(), event);
  const ids: string[] = await new forPg.Outbox().write(client, [event]);
  // @ts-expect-error A pool is not a transaction.
  await new forPg.Outbox().write(pool, event);
  // @ts-expect-error A tombstone must be explicit.
  await new forPg.Outbox().write(client, { topic: "orders" });

  await sql.begin((tx) => new forPostgres.Outbox().write(tx, event));
  // @ts-expect-error A pool is not a transaction.
  await new forPostgres.Outbox().write(sql, event);

  await new forMysql2.Outbox().write(await my.getConnection(), event);
  await new forMysql2.Outbox().write(connection, event);
  // @ts-expect-error A pool is not a transaction.
  await new forMysql2.Outbox().write(my, event);

  const now: string = new forSqlite.Outbox().write(db, event);
  new forSqlite.Inbox().process(db, "mail", { id: "1" }, () => db.exec(""));
  // @ts-expect-error The handler would outlive the transaction.
  new forSqlite.Inbox().process(db, "mail", { id: "1" }, async () => {});
  return [id, ids, now];
}

export async function prisma8(db: ReturnType<typeof import("./prisma8-client.js").connect>) {
  await db.transaction((tx) => new forPrisma.Inbox().process(tx, "mail", { id: "1" }, () => new forPrisma.Outbox().write(tx, event)));
  // @ts-expect-error The client is no transaction.
  await new forPrisma.Outbox().write(db, event);
}

export async function libraries(prisma: PrismaClient, kysely: Kysely<{ orders: { id: number } }>, controlled: ControlledTransaction<object>) {
  await prisma.$transaction((tx) => new forPrisma.Outbox().write(tx, event));
  // @ts-expect-error The client is not a transaction.
  await new forPrisma.Outbox().write(prisma, event);

  await kysely.transaction().execute((tx) => new forKysely.Outbox().write(tx, event));
  await new forKysely.Outbox().write(controlled, event);
  // @ts-expect-error The database is not a transaction.
  await new forKysely.Outbox().write(kysely, event);
}

export async function drizzle(a: NodePgDatabase, b: PostgresJsDatabase, c: MySql2Database) {
  const outbox = new forDrizzle.Outbox();
  await a.transaction((tx) => outbox.write(tx, event));
  await b.transaction((tx) => outbox.write(tx, event));
  await c.transaction((tx) => outbox.write(tx, event));
  // @ts-expect-error The database is not a transaction.
  await outbox.write(a, event);
}

export async function orms() {
  await new forKnex.Outbox().write(await knex.transaction(), [{ ...event, key: 17 }, { ...event, key: 17n }]);
  // @ts-expect-error The pool is not a transaction.
  await new forKnex.Outbox().write(knex, event);

  await new forSequelize.Outbox().write(await sequelize.transaction(), event);
  // @ts-expect-error The pool is not a transaction.
  await new forSequelize.Outbox().write(sequelize, event);

  await new forTypeOrm.Outbox().write(dataSource.createQueryRunner(), event);
  // @ts-expect-error The pool is not a transaction.
  await new forTypeOrm.Outbox().write(dataSource, event);
}

export const keyOf = ({ key }: OutboxEvent): string | undefined => key;

export async function mongo(client: MongoClient, session: ClientSession, connection: Connection) {
  const id: string = await new forMongodb.Outbox(client.db()).write(session, event);
  const ids: string[] = await new forMongoose.Outbox(connection).write(await connection.startSession(), [event]);
  await new forMongoose.Outbox(connection).write(event);
  await new forMongodb.Inbox(client.db()).processAndCommit("c", { id }, (session) => client.db().collection("c").insertOne({}, { session }));
  await new forMongoose.Inbox(connection).processAndCommit("c", { id }, (session) => connection.model("M").create([{}], { session }));
  // @ts-expect-error A client is not a transaction.
  await new forMongodb.Outbox(client.db()).write(client, event);
  // @ts-expect-error A client is not a database.
  new forMongodb.Outbox(client);
  return [ids, await writtenDocuments(client.db().collection("outbox"))];
}

export function jobs(mail: import("bullmq").Queue<{ order: number }, void, "receipt">) {
  const events: OutboxEvent[] = [job(mail, "receipt", { order: 17 }, { delay: 1 }), job("mail", "any", 1)];
  // @ts-expect-error The queue has no such job.
  job(mail, "reminder", { order: 17 });
  // @ts-expect-error The data has the queue's type.
  job(mail, "receipt", { order: "17" });
  return [events, expressWebhook("unsigned", forward([mail]))];
}

export function otherEvents(mail: import("postrider/bullmq").Queue) {
  const received = forward([mail], { otherwise: (event: ReceivedEvent) => event.id !== "" });
  const inferred = forward([mail], { otherwise: (event) => event.id !== "" });
  const relayed = forward([mail], { otherwise: (event: RelayedEvent) => event.topic !== "" });
  for (const handler of [received, inferred, forward<boolean>([mail])]) expressWebhook("unsigned", handler);
  // @ts-expect-error A webhook has no topic.
  expressWebhook("unsigned", relayed);
  for (const handler of [received, inferred, relayed]) void startRelay({ database: "", handler });
  return startRelay({ database: "", handler: forward([mail], { otherwise: (event) => event.topic }) });
}
