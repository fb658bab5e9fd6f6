// Prints the jobs a second of plain queue.add(), or of one forwarding process.
//
//   node bench/bullmq.mjs add-1|add-32|forwarded POSTGRES_URL REDIS_URL BINARY
//
// The database needs Postrider's tables. Forwarding is timed on a committed backlog, from its first
// job to its last, and no worker runs. JOBS is the number of jobs, BYTES pads the data of each, and KEYS
// spreads them over so many keys. A shorter round goes first, so that Node has compiled the code.
import { Queue } from "bullmq";
import { Redis } from "ioredis";
import pg from "pg";
import { forward, job } from "postrider/bullmq";
import { Outbox } from "postrider/pg";
import { startRelay } from "postrider/relay";

const [side, database, redis, binary] = process.argv.slice(2);
const measure = { "add-1": (...args) => plain(1, ...args), "add-32": (...args) => plain(32, ...args), forwarded }[side];
if (!measure || !binary) throw new Error("usage: bullmq.mjs add-1|add-32|forwarded POSTGRES_URL REDIS_URL BINARY");
const { JOBS = 20_000, BYTES = 0, KEYS = 0 } = process.env;
const padding = "x".repeat(Number(BYTES)) || undefined;
const connection = new Redis(redis, { enableOfflineQueue: false });

async function plain(callers, queue, jobs) {
  let order = 0;
  const start = performance.now();
  await Promise.all(Array.from({ length: callers }, async () => {
    while (order < jobs) await queue.add("receipt", { order: order++, padding });
  }));
  return performance.now() - start;
}

async function writeBacklog(queue, jobs) {
  const events = Array.from({ length: jobs }, (_, order) => job(queue, "receipt", { order, padding }));
  if (Number(KEYS)) events.forEach((event, order) => (event.key = `key-${order % Number(KEYS)}`));
  const client = new pg.Client(database);
  await client.connect();
  await client.query("TRUNCATE outbox; BEGIN");
  await new Outbox().write(client, events);
  await client.query("COMMIT; ANALYZE outbox");
  await client.end();
}

// The queue's events count the jobs, because a function around `forward` would get the concurrency of any other handler.
async function forwarded(queue, jobs) {
  await writeBacklog(queue, jobs);
  const { promise: finished, resolve: finish } = Promise.withResolvers();
  let start;
  let added = 0;
  queue.on("waiting", () => {
    start ??= performance.now();
    if (++added === jobs) finish(performance.now() - start);
  });
  const relay = await startRelay({ database, binary, handler: forward([queue]) });
  return finished.finally(relay.stop);
}

async function rateOf(jobs) {
  const queue = new Queue(`bench-${crypto.randomUUID()}`, { connection });
  await queue.waitUntilReady();
  const milliseconds = await measure(queue, jobs);
  if ((await queue.getWaitingCount()) !== jobs) throw new Error(`${side}: the queue does not have ${jobs} jobs`);
  await queue.obliterate();
  await queue.close();
  return jobs / milliseconds * 1000;
}

await rateOf(Math.ceil(Number(JOBS) / 4));
console.log(Math.round(await rateOf(Number(JOBS))));
connection.disconnect();
