import { once } from "node:events";
import { readFileSync, unlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import Database from "better-sqlite3";
import { NeverRetryError, type OutboxEvent, type ReceivedEvent } from "postrider";
import { Outbox } from "postrider/better-sqlite3";
import { forward, job } from "postrider/bullmq";
import { drainRelay, RelayError, type RelayOptions, startRelay } from "postrider/relay";
import { expect, onTestFinished, test, vi } from "vitest";
import { ended, Feed, isRunning, launch, migrated, patience, project } from "./processes.js";
import { postrider, scratch, setting, tiered } from "./world.js";

function shop(directory = scratch()) {
  const database = migrated(directory);
  const db = new Database(join(directory, "shop.db"), { timeout: patience.timeout });
  onTestFinished(() => void db.close());
  const write = (...events: Partial<OutboxEvent>[]) =>
    db.transaction(() => new Outbox({ maxHeaders: 1 << 20, maxPayload: 16 << 20 }).write(db, events.map((event) => ({ topic: "t", payload: {}, ...event })))).immediate();
  const count = (table: string) => db.prepare(`SELECT count(*) FROM ${table}`).pluck().get();
  return { directory, database, write, count };
}

async function start(options: RelayOptions) {
  const relay = await startRelay({ binary: setting("BINARY"), log: () => {}, ...options });
  onTestFinished(() => relay.stop());
  return relay;
}

/** Registers a test in the full tier only. */
const variation = (name: string, run: () => Promise<void>) => tiered([name], () => false).forEach((each) => test(each, run));

test("a handler gets each key in order, failures become dead letters, and stop waits for a running call", async () => {
  const { database, write, count } = shop();
  vi.stubEnv("POSTRIDER_NO_SUCH_SETTING", "1");
  onTestFinished(() => void vi.unstubAllEnvs());
  const calls = new Feed<ReceivedEvent>();
  const gate = new Feed<true>();
  const relay = await start({ database, maxAttempts: 2, timeout: patience.timeout, async handler(event) {
    calls.push(event);
    if (event.type === "bug") throw new Error("bug");
    if (event.type === "never") throw new NeverRetryError();
    if (event.type === "slow") await gate.until((opened) => opened.length);
  } });
  const pid = relay.pid!;
  if (process.platform === "linux") expect(readFileSync(`/proc/${pid}/cmdline`, "utf8")).not.toMatch(/whsec|shop\.db/);
  const large = { payload: Buffer.alloc(5 << 20, 7), headers: { note: "é".repeat(16_000) } };
  write(...[{ type: "bug" }, { type: "never" }, { type: "large", ...large }, { type: "slow" }].map((event) => ({ ...event, key: "k" })));
  await calls.until((all) => all.at(-1)?.type === "slow");
  expect(calls.all.map(({ type }) => type)).toEqual(["bug", "bug", "never", "large", "slow"]);
  expect([calls.all[3]!.payload!.equals(large.payload), calls.all[3]!.headers.note]).toEqual([true, large.headers.note]);

  const stopped = relay.stop();
  gate.push(true);
  await stopped;
  expect([count("outbox"), count("outbox_dead"), isRunning(pid), relay.pid]).toEqual([0, 2, false, undefined]);
});

test("a handler can await stop, and what outlives the handler waits for the exit", async () => {
  const { database, write, count } = shop();
  const pids = new Feed<number | undefined>();
  const relay = await start({ database, async handler() {
    await relay.stop();
    setImmediate(() => void relay.stop().then(() => pids.push(relay.pid)));
  } });
  write({});
  await pids.until((all) => all.length);
  expect([pids.all, count("outbox")]).toEqual([[undefined], 0]);
});

test.each<[string, RelayOptions, RegExp]>([
  ["missing tables", {}, /exited with code 1\nerror: [^]*migrate up/],
  ["a missing command", { binary: "/nonexistent/postrider" }, /was not found \(hint/],
  ["a wrong broker", { handler: undefined, broker: "nothing://x" }, /exited with code 2\nerror: /],
])("the first start fails with %s", async (_, options, message) => {
  const path = join(scratch(), "empty.db");
  new Database(path).exec("CREATE TABLE orders (id integer)").close();
  const started = start({ database: `sqlite:${path}`, handler: () => {}, ...options });
  await expect(started).rejects.toThrow(RelayError);
  await expect(started).rejects.toThrow(message);
});

test("an older command must be upgraded", async () => {
  const command = join(scratch(), "postrider");
  writeFileSync(command, "#!/bin/sh\necho 'error: unknown flag: --writer-schema' >&2\nexit 2\n", { mode: 0o700 });
  await expect(start({ command, database: "sqlite:shop.db", handler: () => {} })).rejects.toThrow("upgrade the command");
});

test("an unreachable database is logged without its password, and the relay waits for it", async () => {
  const log = new Feed<string>();
  const relay = await start({ database: "postgres://app:hunter2@/shop?host=/nonexistent", handler: () => {}, log: log.push });
  expect(log.all.join()).toMatch(/^(?![^]*hunter2)[^]*waits for its database: database "[^]*nonexistent/);
  expect(isRunning(relay.pid!)).toBe(true);
});

test.each<[RelayOptions, string]>([
  [{ database: undefined }, "no database"],
  [{ handler: undefined }, "no destination"],
  [{ handler: "f" as never }, "not a function"],
  [{ broker: "stdout:" }, "both a handler and a broker"],
  [{ handler: undefined, broker: "stdout:", concurrency: 2 }, "only for a handler"],
  [{ config: "postrider.yaml", maxAttempts: 0 }, "not valid with config"],
  [{ timeout: 0 }, "timeout 0"],
  [{ timeout: Infinity }, "timeout Infinity"],
])("%o is refused", async (options, message) => {
  await expect(start({ database: "sqlite:shop.db", handler: () => {}, ...options })).rejects.toThrow(message);
});

variation("a killed relay is restarted, and repeats the event that was in flight", async () => {
  const { database, write } = shop();
  const calls = new Feed<string>();
  const relay = await start({ database, handler: ({ id }, { signal }) => (calls.push(id), calls.all.length === 1 && once(signal, "abort").then(() => signal.throwIfAborted())) });
  const [id] = write({});
  await calls.until((all) => all.length === 1);
  const first = relay.pid!;
  process.kill(first, "SIGKILL");
  expect(await calls.until((all) => all.length === 2)).toEqual([id, id]);
  expect([isRunning(first), isRunning(relay.pid!)]).toEqual([false, true]);
});

variation("a relative path means the same after a restart", async () => {
  const { directory, write } = shop();
  const [calls, before] = [new Feed<string>(), process.cwd()];
  process.chdir(directory);
  const log = (line: string) => void (line.startsWith("error: ") && calls.push(line));
  const relay = await start({ database: "sqlite:shop.db", handler: ({ id }) => calls.push(id), log }).finally(() => process.chdir(before));
  const first = relay.pid!;
  process.kill(first, "SIGTERM");
  await expect.poll(() => isRunning(first), patience).toBe(false);
  const ids = write({});
  expect(await calls.until((all) => all.length)).toEqual(ids);
});

variation("stop between two processes starts no further one", async () => {
  const log = new Feed<string>();
  const relay = await start({ database: migrated(), handler: () => {}, log: log.push });
  process.kill(relay.pid!, "SIGKILL");
  await log.until((lines) => lines.some((line) => line.includes("starts again")));
  await relay.stop();
  await new Promise((resolve) => setTimeout(resolve, 1000)); // This timer is due after that of the restart.
  expect(relay.pid).toBeUndefined();
});

variation("stop kills a frozen relay", async () => {
  const relay = await start({ database: migrated(), handler: () => {}, timeout: 100 });
  const pid = relay.pid!;
  process.kill(pid, "SIGSTOP");
  await relay.stop();
  expect(isRunning(pid)).toBe(false);
});

variation("with a configuration file, the handler is the broker default", async () => {
  const { directory, database, write } = shop();
  const [config, out] = [join(directory, "relay.yaml"), join(directory, "out")];
  writeFileSync(config, JSON.stringify({
    admin: { listen: "off" }, brokers: [{ name: "file", url: `file:${out}` }], routes: [{ topic: "audit", broker: "file" }, { topic: "t", broker: "default" }],
  }));
  const calls = new Feed<string>();
  const [audited, handled] = write({ topic: "audit" }, {});
  await start({ database, config, handler: ({ id }) => calls.push(id) });
  await expect.poll(() => readFileSync(out, "utf8"), patience).toContain(audited);
  expect(await calls.until((all) => all.length)).toEqual([handled]);
});

/** Returns a project whose app.mjs runs `program`, in which `run` starts a relay and prints its process id. */
function application(program: string, destination = 'handler: (event) => console.log("handled", event.key)') {
  const directory = project();
  writeFileSync(join(directory, "app.mjs"), `
    import { startRelay } from "postrider/relay";
    async function run() {
      const relay = await startRelay({ database: "sqlite:shop.db", ${destination} });
      console.log("relay", relay.pid);
      return relay;
    }
    ${program}`);
  return shop(directory);
}

variation("a relay stands by while another application serves the outbox", async () => {
  const { directory, database, write } = application("await run();");
  writeFileSync(join(directory, "package.json"), JSON.stringify({ name: "shop" }));
  const app = launch(directory, "node", "app.mjs");
  write({ key: "first" });
  await app.lines.until((lines) => lines.includes("handled first"));
  const [log, handler] = [new Feed<string>(), vi.fn()];
  await start({ database, handler, handlerName: "billing", log: log.push });
  await log.until((lines) => lines.some((line) => line.includes("(handler billing, and handler shop/app)")));
  write({ key: "second" });
  await app.lines.until((lines) => lines.includes("handled second"));
  expect(handler).not.toHaveBeenCalled();
});

test("a relay ends with its killed parent, although another child lives on", async () => {
  const { directory } = application(`
    await run();
    console.log("sibling", (await import("node:child_process")).spawn("sleep", ["600"], { stdio: "inherit", detached: true }).pid);`);
  const app = launch(directory, "node", "app.mjs");
  const [[relay], [sibling]] = [await app.numbers("relay"), await app.numbers("sibling")];
  onTestFinished(() => void process.kill(sibling!, "SIGKILL"));
  expect(isRunning(relay!)).toBe(true);
  await app.kill();
  await ended(relay!);
  expect(isRunning(sibling!)).toBe(true);
});

variation("a broker gets the events, the command comes from its package, and the process ends after stop", async () => {
  const { directory, database, write } = application('const relay = await run(); process.stdin.on("end", relay.stop).resume();', 'broker: "stdout:"');
  unlinkSync(join(directory, "bin/postrider"));
  writeFileSync(join(directory, "postrider.yaml"), "this file is not read");
  const [id] = write({});
  const app = launch(directory, "node", "app.mjs");
  await app.lines.until((lines) => lines.join().includes(id!));
  app.child.stdin.end();
  expect(await app.exited).toBe(0);
  expect(postrider("relay", "--once", "--database", database, "--broker", "stdout:")).not.toContain(id);
});

variation("a cluster worker's relay ends when the worker is killed, disconnected or orphaned", async () => {
  const { directory, write } = application(`
    import cluster from "node:cluster";
    if (cluster.isPrimary) {
      const workers = [cluster.fork(), cluster.fork(), cluster.fork()];
      cluster.on("exit", (worker) => console.log("exited", worker.id));
      process.stdin.on("data", () => { workers[0].process.kill("SIGKILL"); workers[1].disconnect(); });
    } else console.log("worker" + cluster.worker.id, (await run()).pid);`);
  const app = launch(directory, "node", "app.mjs");
  const relays = (await Promise.all([1, 2, 3].map((id) => app.numbers(`worker${id}`)))).flat();
  app.child.stdin.write("\n");
  await Promise.all([ended(relays[0]!), ended(relays[1]!), app.numbers("exited", 2)]);
  write(...Array.from({ length: 50 }, (_, i) => ({ key: `${i}` })));
  await app.lines.until((lines) => new Set(lines.filter((line) => line.startsWith("handled"))).size === 50);
  await app.kill();
  await ended(relays[2]!);
});

variation("a relay ends with its worker thread", async () => {
  const { directory } = application(`
    import { isMainThread, Worker } from "node:worker_threads";
    if (isMainThread) {
      const worker = new Worker(new URL(import.meta.url));
      process.stdin.on("data", () => worker.terminate());
    } else await run();`);
  const app = launch(directory, "node", "app.mjs");
  const [relay] = await app.numbers("relay");
  app.child.stdin.write("\n");
  await ended(relay!);
  expect(isRunning(app.child.pid!)).toBe(true);
});

variation("a watcher's restart replaces the relay", async () => {
  const { directory, write } = application("await run();");
  const watcher = launch(directory, "node", "--watch", "app.mjs");
  onTestFinished(async () => void (watcher.child.kill(), await watcher.exited)); // It passes SIGTERM on to the application.
  const [first] = await watcher.numbers("relay");
  writeFileSync(join(directory, "app.mjs"), "\n", { flag: "a" });
  await watcher.numbers("relay", 2);
  await ended(first!);
  write({ key: "7" });
  expect(await watcher.numbers("handled")).toContain(7);
});

const queueOf = (name: string, add: (name: string, data: unknown) => unknown) => ({ name, add: async (job: string, data: unknown) => add(job, data) });

test("a pass forwards the jobs of any queue and of an earlier release, under their topic", async () => {
  const { database, write } = shop();
  const added: string[] = [];
  const queues = ["mail", "../a b#?%/é\n"].map((name) => queueOf(name, (name) => added.push(name)));
  write(job(queues[0]!, "new", {}), job(queues[1]!, "odd", {}), { ...job(queues[0]!, "old", {}), headers: {} });
  const topics = new Set<string>();
  const send = forward(queues);
  const report = await drainRelay({ database, binary: setting("BINARY"), log: () => {}, handler(event, delivery) {
    topics.add(event.topic);
    return send(event, delivery);
  } });
  expect([report, added.sort(), [...topics]]).toEqual([{ delivered: 3, dropped: 0, dead: 0, left: [] }, ["new", "odd", "old"], ["bullmq"]]);
  await expect(drainRelay({ database, handler: send, timeLimit: 0 })).rejects.toThrow("drainRelay: timeLimit 0");
});

test("a pass delivers under fake timers", async () => {
  const { database, write } = shop();
  write({});
  vi.useFakeTimers({ now: new Date("2024-03-01") });
  onTestFinished(() => void vi.useRealTimers());
  expect(await drainRelay({ database, binary: setting("BINARY"), log: () => {}, handler() {} })).toMatchObject({ delivered: 1 });
});

test("by default, only a forwarder that nothing wraps makes more calls than a small pool has connections", async () => {
  const command = join(scratch(), "postrider");
  writeFileSync(command, `#!/bin/sh\necho "error: $(head -c 64 | tail -c 56)" >&2\n`, { mode: 0o700 }); // It quotes the start of the stream.
  const queues = [queueOf("mail", () => {})];
  const forwarder = forward(queues);
  for (const [handler, places] of [
    [(event: ReceivedEvent) => forwarder(event), `4,"ahead"`],
    [forward(queues, { otherwise() {} }), `4,"job_concurrency":128,`],
    [forwarder, `128,"ahead"`],
  ] as const) {
    await expect(start({ command, database: "sqlite:shop.db", handler })).rejects.toThrow(`"concurrency":${places}`);
  }
  await expect(start({ command, database: "sqlite:shop.db", handler() {}, concurrency: 2 })).rejects.toThrow(`"concurrency":2,"ahead"`);
});

for (const trouble of ["is slow", "is down"]) {
  variation(`a job passes the backlog of another queue that ${trouble}`, async () => {
    const { database, write } = shop();
    const calls = new Feed<string>();
    const urgent = queueOf("urgent", (name) => calls.push(name));
    const bulk = queueOf("bulk", async (name) => {
      calls.push(name);
      await sleep(50);
      if (trouble === "is down") throw new Error("no connection");
    });
    write(...Array.from({ length: 20_000 }, () => job(bulk, "newsletter", {})), job(urgent, "password", {}));
    await start({ database, handler: forward([bulk, urgent]), concurrency: 8 });
    const most = trouble === "is slow" ? 2000 : 200;
    await calls.until((all) => all.includes("password") || all.length > most);
    expect(calls.all.includes("password")).toBe(true);
  });
}
