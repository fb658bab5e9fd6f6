// Real queues and workers. Only TestBullMQ runs this file, and it kills and starts Redis on request.
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { type Job, Queue, Worker } from "bullmq";
import { Redis } from "ioredis";
import pg from "pg";
import { forward, job } from "postrider/bullmq";
import { Outbox } from "postrider/pg";
import { startRelay } from "postrider/relay";
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import { ended, Feed, launch, patience, project } from "./processes.js";
import { postrider, sdk, setting } from "./world.js";

const database = setting("POSTGRES");
postrider("migrate", "up", "--database", database);
const client = new pg.Client(database);
await client.connect();
afterAll(() => client.end());

const column = async (sql: string) => (await client.query({ text: sql, rowMode: "array" })).rows.flat();
const drained = () => expect.poll(() => column("SELECT count(*)::int FROM outbox"), patience).toEqual([0]);
const redis = async (action: "kill" | "start") => expect((await fetch(`${setting("REDIS_CONTROL")}/${action}`, { method: "POST" })).status).toBe(200);

function connect(): Redis {
  const connection = new Redis(setting("REDIS"), { maxRetriesPerRequest: null });
  onTestFinished(() => connection.disconnect());
  return connection;
}

test("a worker gets the job's id and options, and a repeat of a removed job does not run", async () => {
  const connection = connect();
  const mail = new Queue("mail", { connection, defaultJobOptions: { attempts: 4 } });
  const ran = new Feed<Job>();
  const worker = new Worker("mail", async () => {}, { connection }).on("completed", ran.push);
  onTestFinished(async () => void (await Promise.all([worker.close(), mail.close()])));
  const relay = await startRelay({ database, handler: forward([mail]), binary: setting("BINARY"), log: () => {} });
  onTestFinished(() => relay.stop());
  async function commit(event: ReturnType<typeof job>): Promise<string> {
    await client.query("BEGIN");
    const id = await new Outbox().write(client, event);
    await client.query("COMMIT");
    await drained();
    return id;
  }

  const opts = { priority: 3, backoff: { type: "fixed", delay: 10 }, removeOnComplete: true };
  const receipt = job(mail, "receipt", { text: "größe" }, opts);
  const id = await commit(receipt);
  expect(await ran.until((all) => all.length)).toMatchObject([{ id, name: "receipt", data: { text: "größe" }, opts: { ...opts, attempts: 4 } }]);
  await worker.close();
  expect(await mail.getJob(id)).toBeUndefined();
  await commit({ ...receipt, id });
  expect(await mail.getJob(id)).toBeUndefined();

  await client.query("BEGIN");
  await new Outbox().write(client, job(mail, "reminder", {}, { jobId: "order-17", delay: 3_600_000 }));
  const [written] = await column("SELECT floor(extract(epoch FROM created_at) * 1000)::float8 FROM outbox");
  await client.query("COMMIT");
  await drained();
  expect(await mail.getDelayed()).toMatchObject([{ id: "order-17", delay: 3_600_000, timestamp: written }]);
});

test("jobs that are added together reach Redis in one write", async () => {
  const connection = connect();
  const queue = new Queue("together", { connection });
  onTestFinished(() => queue.close());
  await queue.add("first", {}); // The queue's own commands come before it.
  const writes = [vi.spyOn(connection.stream, "_write"), vi.spyOn(connection.stream, "_writev")];
  const handler = forward([queue]);
  await Promise.all(Array.from({ length: 20 }, (_, order) => {
    const { type, payload } = job(queue, "receipt", { order });
    return handler({ id: `order-${order}`, type, headers: {}, json: () => payload } as never);
  }));
  expect(writes.flatMap((spy) => spy.mock.calls as unknown[])).toHaveLength(1);
  expect(await queue.getWaitingCount()).toBe(21);
});

test("after a backlog, a debounce keeps the last job of each prefix", async () => {
  const queues = ["a", "b"].map((prefix) => new Queue("index", { connection: connect(), prefix }));
  onTestFinished(async () => void (await Promise.all(queues.map((queue) => queue.close()))));
  const opts = { delay: 300_000, deduplication: { id: "document", ttl: 300_000, extend: true, replace: true } };
  await client.query("BEGIN");
  await new Outbox().write(client, queues.flatMap((queue) => Array.from({ length: 40 }, (_, version) => job(queue, queue.qualifiedName, { version }, opts))));
  await client.query("COMMIT");
  const relay = await startRelay({ database, handler: forward(queues), binary: setting("BINARY"), log: () => {} });
  onTestFinished(() => relay.stop());
  await drained();
  for (const queue of queues) expect(await queue.getDelayed()).toMatchObject([{ name: queue.qualifiedName, data: { version: 39 } }]);
});

test.each([false, true])("after a backlog, a throttle goes by the times of writing (removeOnComplete: %s)", async (removeOnComplete) => {
  const connection = connect();
  const queue = new Queue(`throttled-${removeOnComplete}`, { connection });
  const worker = new Worker(queue.name, null, { connection });
  onTestFinished(async () => void (await Promise.all([worker.close(), queue.close()])));
  const ran = [];
  for (const minute of [0, 5, 11, 20, 22]) {
    const created = new Date(Date.UTC(2020, 0, 1, 0, minute));
    const time = created.getTime().toString(16).padStart(12, "0");
    const id = `${time.slice(0, 8)}-${time.slice(8)}-7000-8000-000000000000`;
    const { type, payload } = job(queue, "digest", { minute }, { removeOnComplete, deduplication: { id: "user", ttl: 600_000 } });
    await forward([queue])({ id, type, created, headers: {}, json: () => payload } as never);
    const next = await worker.getNextJob("token", { block: false });
    if (!next) continue;
    ran.push(next.data.minute);
    await next.moveToCompleted(null, "token", false);
  }
  expect(ran).toEqual([0, 11, 22]);
});

test.each(["false", "true"])("exactly the committed jobs run, though everything is killed (enableOfflineQueue: %s)", async (offline) => {
  vi.stubEnv("OFFLINE_QUEUE", offline);
  onTestFinished(() => void vi.unstubAllEnvs());
  await client.query("DROP TABLE IF EXISTS orders; CREATE TABLE orders (id int)");
  const directory = project("bullmq", "ioredis", "pg");
  copyFileSync(join(sdk, "test/bullmq-app.mjs"), join(directory, "app.mjs"));
  const run = (role: string) => launch(directory, "node", "app.mjs", role, database, setting("REDIS"), `orders-${offline}`);
  const worker = run("worker");
  const ran = (from: number) => worker.lines.until((lines) => lines.some((line) => Number(line.split(" ")[1]) >= from));

  // The application dies while it writes and forwards.
  let app = run("app");
  app.child.stdin.write("1 99999\n");
  await ran(30);
  await app.kill();
  await ended((await app.numbers("relay"))[0]!);

  // The relay dies, and then Redis, each while jobs flow.
  app = run("app");
  app.child.stdin.write("100000 100300\n");
  await ran(100_000);
  process.kill((await app.numbers("relay"))[0]!, "SIGKILL");
  await app.numbers("written");
  app.child.stdin.write("200000 200300\n");
  await ran(200_000);
  await redis("kill");
  app.child.stdin.write("300000 300030\n400000\n");
  await Promise.all([app.numbers("outage"), app.numbers("written", 4)]);
  await redis("start");
  await ran(300_000);

  // The application dies with an open transaction, and its successor starts without Redis.
  await app.kill();
  await redis("kill");
  app = run("app");
  app.child.stdin.write("500000 500030\n");
  await Promise.all([app.numbers("outage"), app.numbers("written")]);
  await redis("start");

  await drained();
  const queue = new Queue(`orders-${offline}`, { connection: connect() });
  onTestFinished(() => queue.close());
  await expect.poll(() => queue.getJobCountByTypes("waiting", "active"), patience).toBe(0);
  expect(await column("SELECT count(*)::int FROM outbox_dead")).toEqual([0]);
  const committed = await column("SELECT id FROM orders ORDER BY id");
  expect(committed.length).toBeGreaterThan(440);
  await expect.poll(async () => [...new Set(await worker.numbers("ran"))].sort((a, b) => a - b), patience).toEqual(committed);
  await app.kill();
  await ended((await app.numbers("relay"))[0]!);
});
