// The TypeScript side of the test across languages on MongoDB. It reads JSON Lines, and needs ../dist.
//
//   mongodb-peer.mjs write URL              writes the events in one transaction
//   mongodb-peer.mjs consume URL CONSUMER   prints "applied" or "skipped" for each event
import { text } from "node:stream/consumers";
import { MongoClient } from "mongodb";
import { Inbox, Outbox } from "postrider/mongodb";

const [command, url, consumer] = process.argv.slice(2);
const events = (await text(process.stdin)).trim().split("\n").map((line) => JSON.parse(line)).map((e) => ({
  id: e.id, topic: e.topic, key: e.key, type: e.type, contentType: e.content_type, headers: e.headers,
  payload: e.payload_base64 === null ? null : Buffer.from(e.payload_base64, "base64"),
  schemaVersion: e.schema_version, subjectVersion: BigInt(e.subject_version), availableAt: e.available_ms && new Date(e.available_ms),
}));
const client = new MongoClient(url);
if (command === "write") {
  await client.withSession((session) => session.withTransaction(() => new Outbox(client.db()).write(session, events)));
} else {
  const inbox = new Inbox(client.db(), { versions: "skip_stale" });
  for (const event of events) console.log((await inbox.processAndCommit(consumer, event, () => {})) ? "applied" : "skipped");
}
await client.close();
