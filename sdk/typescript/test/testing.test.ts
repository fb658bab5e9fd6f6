// The helpers for an application's tests.
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import Fastify from "fastify";
import type { ReceivedEvent } from "postrider";
import { Outbox } from "postrider/pg";
import { assertNotWritten, assertWritten, deliver, Recorder, recordEvents } from "postrider/testing";
import { fastifyWebhook } from "postrider/webhook";
import { Webhook } from "standardwebhooks";
import { expect, test } from "vitest";

const secret = `whsec_${"A".repeat(32)}`;
const odd = { key: " %41\n", type: "ü", payload: Buffer.of(255), contentType: "a/b", headers: { "x-a": " é" }, schemaVersion: 2, subjectVersion: 2n ** 62n };
const recorder = new Recorder();
const { events } = recorder;
await new Outbox().write(recorder.transaction(), [{ topic: "é", ...odd }, { topic: "t", key: 17, payload: { a: 1, b: 2 } }, { topic: "t", payload: null }]);

test("assertWritten and assertNotWritten", () => {
  expect(assertWritten(events, { key: 17, json: { b: 2, a: 1 } })).toBe(events[1]);
  assertNotWritten(events, { topic: "é", key: 17 });
  expect(() => assertWritten(events, { json: { a: 1 } })).toThrow(/no written event[^]*b: 2/);
  expect(() => assertNotWritten(events, { key: 17 })).toThrow("a written event matches");
  expect(() => assertNotWritten(events, { tpoic: "t" } as never)).toThrow('no field "tpoic"');
  expect(() => assertNotWritten(Promise.resolve(events) as never)).toThrow("await");
});

test("deliver keeps every field, and fails unless the events are accepted", async () => {
  const got: ReceivedEvent[] = [];
  const app = Fastify();
  await app.register(fastifyWebhook(new Webhook(secret), (event) => got.push(event) > 0)).ready();
  await deliver(events, app.server, { secret, twice: true });
  expect(got.map(({ id, payload }) => [id, payload])).toEqual(events.flatMap(({ id, payload }) => [[id, payload], [id, payload]]));
  expect(got[0]).toMatchObject({ ...odd, headers: { ...odd.headers, "postrider-topic": "é" } });
  await expect(deliver(events, app.server)).rejects.toThrow("answered 401");
  await expect(deliver([], app.server, { secret })).rejects.toThrow("no event");
});

test("recordEvents saves events as the vectors say", async ({ onTestFinished }) => {
  const folder = mkdtempSync(join(tmpdir(), "recorded-"));
  onTestFinished(() => {
    Reflect.deleteProperty(globalThis, Symbol.for("postrider.tap"));
    rmSync(folder, { recursive: true });
  });
  recordEvents(folder);
  for (const event of [
    { key: "é\n", type: "order.placed", schemaVersion: 2, headers: { tenant: "a" }, payload: { id: 1 } },
    { contentType: "text/plain", payload: Buffer.of() },
    { key: 17, payload: null },
  ]) {
    await new Outbox().write(new Recorder().transaction(), { topic: "orders", ...event });
  }
  const vectors = readFileSync(new URL("../../vectors/recorded.jsonl", import.meta.url), "utf8");
  expect(readdirSync(folder).map((name) => readFileSync(join(folder, name), "utf8"))).toEqual([vectors]);
});
