// The TypeScript side of the test across languages.
//
//   peer.mjs write POSTGRES_URL              events as JSON Lines in, their ids out
//   peer.mjs consume POSTGRES_URL CONSUMER   NATS messages as JSON Lines in, "applied" or "duplicate" out
//
// Node.js resolves "postrider" to the enclosing package, and so to ../dist. Run
// "scripts/sdk-typescript.sh build" first.
import { text } from "node:stream/consumers";
import pg from "pg";
import { decodeNats } from "postrider";
import { Inbox, Outbox } from "postrider/pg";

const [command, url, consumer] = process.argv.slice(2);
if (!(command === "write" && url) && !(command === "consume" && consumer)) {
  console.error("usage: peer.mjs write POSTGRES_URL | consume POSTGRES_URL CONSUMER");
  process.exit(2);
}
const lines = (await text(process.stdin)).split("\n").filter((line) => line.trim()).map((line) => JSON.parse(line));
const client = new pg.Client(url);
await client.connect();

async function transaction(run) {
  await client.query("BEGIN");
  const result = await run();
  await client.query("COMMIT");
  return result;
}

if (command === "write") {
  const events = lines.map(({ topic, key, type, headers, payload_base64: payload }) =>
    ({ topic, key, type, headers, payload: payload == null ? null : Buffer.from(payload, "base64") }));
  for (const id of await transaction(() => new Outbox().write(client, events))) console.log(id);
} else {
  const inbox = new Inbox();
  for (const line of lines) {
    const headers = Object.entries(line.headers ?? {}).map(([name, value]) => [name, [value]]);
    const event = decodeNats({ headers, data: Buffer.from(line.body_base64 ?? "", "base64") });
    const applied = await transaction(() => inbox.process(client, consumer, event, () =>
      client.query("INSERT INTO applied (event_id, key, type, payload) VALUES ($1, $2, $3, $4)", [event.id, event.key, event.type, event.payload])));
    console.log(applied ? "applied" : "duplicate");
  }
}
await client.end();
