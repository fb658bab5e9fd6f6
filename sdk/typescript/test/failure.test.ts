// Each driver reports an outage in its own way.
import { EventEmitter, once } from "node:events";
import { createRequire } from "node:module";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { Redis } from "ioredis";
import { MongoClient, MongoServerError } from "mongodb";
import { RetryLaterError } from "postrider";
import { Inbox } from "postrider/mongodb";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { GuessedOutageError, lookalikeOf, StatementTimeoutError, verdictOf } from "../src/failure.js";
import { concealed } from "../src/mongo-session.js";
import { database, drivers } from "./drivers.js";
import { setting, tiered, vectors } from "./world.js";

// pg also emits a lost connection as an event, which ends a process that has no listener.
for (const { Client, Pool } of ["pg", "pg-old"].map((name) => createRequire(import.meta.url)(name))) {
  for (const { prototype } of [Client, Pool]) {
    prototype.emit = function (this: EventEmitter, name: string, ...args: unknown[]) {
      return this.listenerCount(name) > 0 && EventEmitter.prototype.emit.call(this, name, ...args);
    };
    afterAll(() => void delete prototype.emit);
  }
}

/** Returns a URL that leads to a server until `stop` is called. */
async function proxyTo(target: string) {
  const [url, sockets] = [new URL(target), new Set<Socket>()];
  const { hostname, port } = url;
  const proxy = createServer({ noDelay: true }, (client) => {
    const server = connect({ port: Number(port), host: hostname, noDelay: true });
    for (const socket of [client, server]) sockets.add(socket.on("error", () => {}));
    client.pipe(server).pipe(client);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  url.port = String((proxy.address() as AddressInfo).port);
  function stop() {
    proxy.close();
    for (const socket of sockets) socket.destroy();
  }
  return { url: url.href, stop };
}

const failureOf = (call: Promise<unknown>) => call.then(() => expect.unreachable(), (error: unknown) => error);

function expectOutage(error: unknown): void {
  if (!(verdictOf(error) instanceof RetryLaterError)) throw new Error("not recognized as an outage", { cause: error });
}

// postgres.js 3.4.7 throws an uncaught exception when it rolls back on a lost connection.
const survivors = drivers.filter(({ name }) => name !== "postgres.js 3");
const cases = tiered(survivors, ({ name, server }) => name === "Knex" || (name.startsWith("Prisma") && server === "POSTGRES"));

test.each(cases)("$name on $server: an outage is told from a wrong statement", async ({ name, open, dialect, server }) => {
  const proxy = server === "SQLITE" ? undefined : await proxyTo(database(server));
  const d = await open(name === "Prisma" && server === "MARIADB" ? `${proxy?.url}?acquireTimeout=1500` : proxy?.url);
  const apply = (handler: (tx: unknown) => unknown) =>
    failureOf(d.transaction((tx) => new d.library.Inbox({ dialect }).process(tx, "outage", { id: "1" }, () => handler(tx))));
  onTestFinished(async () => void (await d.close()));

  expect(verdictOf(await apply((tx) => d.query(tx, "SELECT missing FROM inbox")))).toBeUndefined();
  expectOutage(await apply(async (tx) => {
    await (proxy ? proxy.stop() : d.query(tx, "PRAGMA query_only = ON"));
    await d.query(tx, "DELETE FROM inbox");
  }));
  expectOutage(await apply(() => {}));
});

test("MongoDB cannot be reached", async () => {
  const proxy = await proxyTo(setting("MONGODB"));
  proxy.stop();
  const client = new MongoClient(proxy.url, { serverSelectionTimeoutMS: 1 });
  onTestFinished(() => client.close());
  expectOutage(await failureOf(new Inbox(client.db()).processAndCommit("outage", { id: "1" }, () => {})));
});

test.each([[133, true], [319, true], [14031, true], [11000, false]])("MongoDB's error %i is an outage: %s", (code, outage) => {
  const failure = { code, errmsg: "planned" };
  for (const error of [new MongoServerError(failure), concealed("insert", failure)]) {
    expect(verdictOf(error) instanceof RetryLaterError).toBe(outage);
  }
  expect(verdictOf(Object.assign(new Error("of another library"), { code }))).toBeUndefined();
});

test("a server that hangs up on fetch or ioredis is an outage", async () => {
  const server = createServer((socket) => socket.on("error", () => {}).on("data", () => socket.end()));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const { port } = server.address() as AddressInfo;
  expectOutage(await failureOf(fetch(`http://127.0.0.1:${port}`)));
  for (const options of [{ maxRetriesPerRequest: 0 }, { retryStrategy: null }, { enableOfflineQueue: false }]) {
    const redis = new Redis(port, "127.0.0.1", options).on("error", () => {});
    onTestFinished(() => redis.disconnect());
    expectOutage(await failureOf(redis.get("key")));
  }
});

test("anything can be thrown", () => {
  const circular = new Error();
  circular.cause = circular;
  for (const error of [circular, undefined, null, "text"]) expect(verdictOf(error)).toBeUndefined();
});

function meaning(error: unknown): string {
  const verdict = verdictOf(error) ?? lookalikeOf(error);
  if (!verdict) return "failure";
  if (verdict instanceof StatementTimeoutError) return "timeout";
  return verdict instanceof GuessedOutageError ? "guess" : "free";
}

const plainDrivers = drivers.filter(({ name, server }) => name === "pg" || (name === "mysql2" && server === "MARIADB"));

test.each(plainDrivers)("$name on $server passes on what an error means", async ({ open, server }) => {
  const d = await open();
  onTestFinished(async () => void (await d.close()));
  for (const { name, state, number, means, free } of vectors("errors")) {
    if (Boolean(number) === (server === "POSTGRES")) continue;
    const statement = number ? `SIGNAL SQLSTATE '${state}' SET MYSQL_ERRNO = ${number}` : `DO $$ BEGIN RAISE SQLSTATE '${state}'; END $$`;
    expect(meaning(await failureOf(d.query(d.pool, statement))), name).toBe(free ? "free" : means.replace("outage", "guess"));
  }
});

test("a refused request is free, and one without an answer is a guess", async () => {
  const server = createServer((socket) => socket.on("data", (request) => String(request).includes("/reset") && socket.destroy()));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  expect(meaning(await failureOf(fetch(`${url}/reset`)))).toBe("guess");
  expect(meaning(await failureOf(fetch(url, { signal: AbortSignal.timeout(20) })))).toBe("guess");
  server.close();
  const closed = await proxyTo(url);
  closed.stop();
  expect(meaning(await failureOf(fetch(closed.url)))).toBe("free");
});
