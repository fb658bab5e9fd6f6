// Turns the vectors' messages into the objects that the usual clients make of them. The messages
// pass through each client's own codec, which needs no server.
import { createRequire } from "node:module";
import { MsgHdrsImpl, MsgImpl } from "@nats-io/nats-core/internal";
import { decodeKafka, decodeNats, decodeRabbitMQ, decodeSqs, decodeWebhook, type ReceivedEvent } from "postrider";
import { Webhook } from "standardwebhooks";
import { vi } from "vitest";
import { bytes, type Case, mapValues, text } from "./world.js";

const load = createRequire(import.meta.url);

export function kafkajs(m: Case): Promise<Parameters<typeof decodeKafka>[0]> {
  const record = "kafkajs/src/protocol/recordBatch/record/v0";
  const decoder = new (load("kafkajs/src/protocol/decoder"))(load(record)({ key: null, value: m.body === null ? null : bytes(m.body), headers: mapValues(m.headers, bytes) }).buffer);
  decoder.readVarInt(); // the record's length
  return load(`${record}/decoder`)(decoder, { firstOffset: "0", firstTimestamp: "0", maxTimestamp: "0", magicByte: 2 });
}

function nats(m: Case) {
  const headers = new MsgHdrsImpl();
  for (const [name, value] of Object.entries(m.headers)) headers.set(name, text(value));
  const head = headers.encode();
  const data = Buffer.concat([head, bytes(m.body)]);
  return new MsgImpl({ subject: Buffer.from(m.topic), sid: 1, hdr: head.length, size: data.length }, new Uint8Array(data), undefined as never);
}

function amqplib(m: Case) {
  const defs = load("../node_modules/amqplib/lib/defs.js");
  const headers = { ...mapValues(m.headers, text), ...m.integer_headers };
  const frame = defs.encodeProperties(defs.BasicProperties, 1, 0, { contentType: m.content_type || undefined, headers });
  return { content: bytes(m.body), properties: defs.decode(defs.BasicProperties, frame.subarray(19, -1)) }; // without the frame's own fields
}

/** Decodes a vector's message. `other` selects the second shape that its decoder accepts. */
export function decodeVector({ message: m, receiver }: Case, other = false): ReceivedEvent {
  const headers = mapValues(m.headers, text);
  const body = m.body === null ? null : bytes(m.body);
  switch (m.transport) {
    case "kafka":
      return decodeKafka({
        value: body,
        headers: other ? Object.entries(m.headers).map(([name, value]) => ({ [name]: bytes(value) })) : mapValues(m.headers, bytes),
      });
    case "nats":
      return decodeNats(nats(m));
    case "rabbitmq":
      return decodeRabbitMQ(amqplib(m));
    case "sqs":
      return decodeSqs(other
        ? { body: text(m.body), messageAttributes: mapValues(headers, (stringValue) => ({ stringValue, dataType: "String" })) }
        : { Body: text(m.body), MessageAttributes: mapValues(headers, (StringValue) => ({ StringValue, DataType: "String" })) });
  }
  const { secrets, now } = receiver;
  vi.setSystemTime(now * 1000);
  try {
    const verifiers = secrets.length > 0 ? secrets.map((secret: string) => new Webhook(secret)) : "unsigned";
    return decodeWebhook({ headers: other ? new Headers(headers) : headers, body: body! }, verifiers);
  } finally {
    vi.useRealTimers();
  }
}
