import { decodeKafka, decodeWebhook, ForeignMessageError, type ReceivedEvent, SignatureError } from "postrider";
import { expect, test } from "vitest";
import { decodeVector, kafkajs } from "./clients.js";
import { bytes, mapValues, text, thrown, vectors } from "./world.js";

test.each(vectors("wire"))("$name", async (c) => {
  const decoders: (() => ReceivedEvent)[] = [() => decodeVector(c), () => decodeVector(c, true)];
  // KafkaJS itself cannot decode a header that is named like a member of Object.prototype.
  if (c.message.transport === "kafka" && !Object.hasOwn(c.message.headers, "__proto__")) {
    const message = await kafkajs(c.message);
    decoders.push(() => decodeKafka(message));
  }
  for (const decode of decoders) {
    if (c.error) {
      expect(decode).toThrow(c.error === "foreign" ? ForeignMessageError : SignatureError);
      expect(thrown(decode).code ?? "foreign").toBe(c.error);
      continue;
    }
    const { event: e } = c;
    const got = decode();
    expect({ ...got, json: undefined, headers: Object.entries(got.headers).sort() }).toEqual({
      id: text(e.id), source: text(e.source), type: text(e.type), key: text(e.key), contentType: text(e.content_type),
      payload: e.payload === null ? null : bytes(e.payload), headers: Object.entries(mapValues(e.headers, text)).sort(),
      schemaVersion: e.schema_version, subjectVersion: BigInt(e.subject_version), created: e.created && new Date(e.created), replay: e.replay, generation: e.replay,
    });
  }
});

test("an event of postrider consume has its topic", () => {
  const headers = { "ce-specversion": "1.0", "ce-id": "1", "postrider-topic": "orders" };
  expect(decodeWebhook({ headers, body: Buffer.from("1") }, "unsigned").topic).toBe("orders");
});

test("a webhook is refused without a verifier or without its raw body", () => {
  const request = { headers: { "ce-specversion": "1.0", "ce-id": "1" }, body: Buffer.from("[1]") };
  expect(decodeWebhook(request, "unsigned").json()).toEqual([1]);
  for (const none of [[], undefined as never]) expect(() => decodeWebhook(request, none)).toThrow(SignatureError);
  expect(() => decodeWebhook({ ...request, body: {} as never }, "unsigned")).toThrow("before any JSON parser");
});
