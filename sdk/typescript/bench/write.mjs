// Compares outbox.write with the same INSERT written by hand, for each driver.
//
//   node bench/write.mjs POSTGRES_URL MYSQL_URL SQLITE_FILE
//
// The databases need Postrider's tables. The two sides take turns call by call, so other load
// slows both alike. The result is the 10th percentile, because slower calls measure that load.
// Only the call is timed, without BEGIN and COMMIT. All rows are rolled back.
import { PrismaPg } from "@prisma/adapter-pg";
import Database from "better-sqlite3";
import { sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { Kysely, PostgresDialect } from "kysely";
import mysql from "mysql2/promise";
import pg from "pg";
import postgres from "postgres";
import prismaClient from "prisma-client-postgresql";

const [postgresUrl, mysqlUrl, sqliteFile] = process.argv.slice(2);
if (!sqliteFile) throw new Error("usage: write.mjs POSTGRES_URL MYSQL_URL SQLITE_FILE");

const event = { topic: "orders", key: "17", type: "order.placed", payload: { id: 17, note: "x".repeat(200) } };
const rowOf = (e) => ({ event_id: crypto.randomUUID(), topic: e.topic, key: e.key, type: e.type, payload: Buffer.from(JSON.stringify(e.payload)) });
const valuesOf = (e) => [crypto.randomUUID(), e.topic, e.key, e.type, Buffer.from(JSON.stringify(e.payload))];
const head = "INSERT INTO outbox (event_id, topic, key, type, payload) VALUES ";
const numbered = (n) => head + Array.from({ length: n }, (_, i) => `($${5 * i + 1}::uuid, ${[2, 3, 4, 5].map((k) => `$${5 * i + k}`).join(", ")})`).join(", ");
const marked = (n) => head.replace("key", "`key`") + Array(n).fill("(?, ?, ?, ?, ?)").join(", ");
const decile = (times) => times.sort((a, b) => a - b)[Math.floor(times.length / 10)];

/** `prepare` takes the batch size, and returns the hand-written insert. */
async function measure(entry, tx, prepare) {
  const outbox = new (await import(`postrider/${entry}`)).Outbox();
  const cells = [];
  for (const [size, rounds] of [[1, entry === "better-sqlite3" ? 9000 : 600], [100, 60]]) {
    const events = Array(size).fill(event);
    const byHand = prepare(size);
    const sides = [() => byHand(events), () => outbox.write(tx, events)];
    const times = [[], []];
    for (let round = -rounds / 3; round < rounds; round++) { // The negative rounds warm up.
      for (const side of Math.random() < 0.5 ? [0, 1] : [1, 0]) {
        const start = performance.now();
        await sides[side]();
        if (round >= 0) times[side].push(1000 * (performance.now() - start));
      }
    }
    const [hand, library] = times.map(decile);
    cells.push(`${library.toFixed(0)} / ${hand.toFixed(0)} µs = ${(library / hand).toFixed(2)}`);
  }
  console.log(`| ${entry} | ${cells.join(" | ")} |`);
}

async function rolledBack(transaction, run) {
  const done = new Error("roll back");
  await transaction((tx) => run(tx).then(() => Promise.reject(done))).catch((error) => error === done || Promise.reject(error));
}

const withText = (textOf, run) => (n) => {
  const text = textOf(n);
  return (events) => run(text, n === 1 ? valuesOf(events[0]) : events.flatMap(valuesOf));
};

console.log("| Driver | 1 event: library / by hand | 100 events |\n|---|---|---|");

const pool = new pg.Pool({ connectionString: postgresUrl });
const client = await pool.connect();
await client.query("BEGIN");
await measure("pg", client, withText(numbered, (text, values) => client.query(text, values)));
await client.query("ROLLBACK");
client.release();

const tagged = postgres(postgresUrl);
await rolledBack((run) => tagged.begin(run), (tx) => measure("postgres", tx, withText(numbered, (text, values) => tx.unsafe(text, values, { prepare: true }))));
await tagged.end();

const prisma = new prismaClient.PrismaClient({ adapter: new PrismaPg({ connectionString: postgresUrl }) });
await rolledBack((run) => prisma.$transaction(run, { maxWait: 60_000, timeout: 600_000 }), (tx) =>
  measure("prisma", tx, withText(numbered, (text, values) => tx.$executeRawUnsafe(text, ...values))));
await prisma.$disconnect();

await rolledBack((run) => drizzle({ client: pool }).transaction(run), (tx) =>
  measure("drizzle", tx, () => (events) => tx.execute(sql`${sql.raw(head)}${sql.join(events.map(valuesOf), sql`, `)}`)));

const kysely = new Kysely({ dialect: new PostgresDialect({ pool }) });
await rolledBack((run) => kysely.transaction().execute(run), (tx) =>
  measure("kysely", tx, () => (events) => tx.insertInto("outbox").values(events.map(rowOf)).execute()));
await kysely.destroy();

const connection = await mysql.createConnection(mysqlUrl);
await connection.beginTransaction();
await measure("mysql2", connection, withText(marked, (text, values) => connection.execute(text, values)));
await connection.rollback();
await connection.end();

const db = new Database(sqliteFile).exec("BEGIN");
await measure("better-sqlite3", db, (n) => {
  const statement = db.prepare(marked(n));
  return (events) => statement.run(...(n === 1 ? valuesOf(events[0]) : events.flatMap(valuesOf)));
});
db.exec("ROLLBACK").close();
