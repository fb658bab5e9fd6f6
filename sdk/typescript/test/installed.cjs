// Runs in an empty npm project that has only the two tarballs, pg and standardwebhooks.
// It writes an event, has the project's own postrider deliver it, and consumes it.
//
//   node installed.cjs import|require POSTGRES_URL
const assert = require("node:assert/strict");
const { execFile } = require("node:child_process");
const { once } = require("node:events");
const { writeFileSync } = require("node:fs");
const { createServer } = require("node:http");
const { buffer } = require("node:stream/consumers");
const { promisify } = require("node:util");
const { Client } = require("pg");
const { Webhook } = require("standardwebhooks");

const [how, url] = process.argv.slice(2);
const load = (name) => (how === "import" ? import(name) : require(name));
const postrider = (...args) => promisify(execFile)("npx", ["--no", "--offline", "--", "postrider", ...args, "--database", url]);

async function main() {
  for (const entry of Object.keys(require("postrider/package.json").exports).filter((name) => !name.endsWith(".json"))) {
    const name = entry.replace(".", "postrider");
    const loaded = await load(name);
    for (const [key, value] of Object.entries(require(name))) assert.equal(loaded[key], value, `${name}: ${key}`);
  }
  const { decodeWebhook } = await load("postrider");
  const { Inbox, Outbox } = await load("postrider/pg");

  await postrider("migrate", "up");
  const client = new Client(url);
  await client.connect();
  const payload = Buffer.from([0, 0xff, 0x80]); // neither JSON nor UTF-8
  await client.query("BEGIN");
  const id = await new Outbox().write(client, { topic: "orders", key: "größe 1", payload, headers: { note: " é " } });
  await client.query("COMMIT");

  const secret = `whsec_${Buffer.alloc(32, 7).toString("base64")}`;
  const applied = [];
  const server = createServer(async (request, response) => {
    const event = decodeWebhook({ headers: request.headers, body: await buffer(request) }, new Webhook(secret));
    for (const delivery of ["first", "second"]) {
      await client.query("BEGIN");
      await new Inbox().process(client, "test", event, () => applied.push([delivery, event.id, event.key, event.payload, event.headers]));
      await client.query("COMMIT");
    }
    response.end();
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const broker = { name: "default", url: `http://127.0.0.1:${server.address().port}/`, options: { secret, allow_private: "127.0.0.1" } };
  writeFileSync("relay.yaml", JSON.stringify({ brokers: [broker] }));
  await postrider("relay", "--once", "--config", "relay.yaml");
  assert.deepEqual(applied, [["first", id, "größe 1", payload, { note: " é " }]]);
  server.close();
  await client.end();
}

main();
