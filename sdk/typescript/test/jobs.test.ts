// The parts of postrider/bullmq that need no Redis. bullmq.test.ts has real queues and workers.
import { AsyncLocalStorage } from "node:async_hooks";
import { Writable } from "node:stream";
import { NeverRetryError, type OutboxEvent, type ReceivedEvent, RetryLaterError } from "postrider";
import { Outbox } from "postrider/better-sqlite3";
import { forward, job } from "postrider/bullmq";
import { assertJob, assertNoJob, Recorder, writtenJobs } from "postrider/testing";
import { expect, onTestFinished, test, vi } from "vitest";

const queueOf = (name: string, defaultJobOptions = {}) => ({ name, defaultJobOptions, add: vi.fn<(name: string, data: unknown, opts?: object) => Promise<unknown>>(async () => ({})) });

function written(...events: OutboxEvent[]) {
  const recorder = new Recorder();
  new Outbox().write(recorder.transaction(), events);
  return recorder.events;
}

function received(event: OutboxEvent): ReceivedEvent {
  const { id, type, payload, headers } = written(event)[0]!;
  return { id, type, headers, created: new Date(1234), json: () => JSON.parse(payload!.toString()) } as ReceivedEvent;
}

test.each([
  { jobId: "17" }, { jobId: 17 }, { jobId: "a:b" }, { jobId: "" }, { priority: 1.5 }, { priority: 2 ** 21 }, { delay: NaN }, { delay: "5s" },
  { attempts: Infinity }, { backoff: { delay: 1 } }, { backoff: { type: "fixed", jitter: 2 } }, { deduplication: {} }, { deduplication: { id: "a", ttl: 0.5 } },
  { removeOnFail: "yes" }, { sizeLimit: 10 }, { parent: { id: "a", queue: "b" } }, { repeat: { every: 1 } }, { debounce: { id: "a" } },
])("job refuses %o", (opts) => {
  expect(() => job("mail", "receipt", { text: "größe" }, opts)).toThrow(Object.keys(opts)[0]);
});

test("job refuses a wrong queue, name or data, and applies the queue's defaults", () => {
  expect(() => job("a:b", "receipt", {})).toThrow("queue's name");
  expect(() => job("mail", { order: 1 } as never, {})).toThrow("the name");
  expect(() => job("mail", "receipt", () => 1)).toThrow("function");
  expect(() => written(job("mail", "receipt", Promise.resolve()))).toThrow("missing await");
  expect(() => job(queueOf("mail", { sizeLimit: 1 }), "receipt", {})).toThrow("sizeLimit");
  expect(writtenJobs(written(job(queueOf("mail", { attempts: 3, delay: 1 }), "receipt", {}, { delay: 2 })))[0]!.opts).toEqual({ attempts: 3, delay: 2 });
});

test("forward adds an id, the time and a deduplication, unless the job has its own", async () => {
  const [mail, other] = [queueOf("mail"), queueOf("other")];
  const own = { jobId: "own", timestamp: 5, deduplication: { id: "own" } };
  const event = received(job(mail, "receipt", { order: 17 }, { delay: 5 }));
  expect(await forward([other, mail])(event)).toBe(true);
  await forward([mail])(received(job(mail, "receipt", null, own)));
  await forward([mail], { deduplicateFor: 0 })(event);
  expect(mail.add.mock.calls).toEqual([
    ["receipt", { order: 17 }, { delay: 5, jobId: event.id, timestamp: 1234, deduplication: { id: event.id, ttl: 600_000 } }],
    ["receipt", null, own],
    ["receipt", { order: 17 }, { delay: 5, jobId: event.id, timestamp: 1234 }],
  ]);
  expect(other.add).not.toHaveBeenCalled();
});

test("forward acknowledges nothing that it has not added or passed on", async () => {
  const mail = queueOf("mail", { sizeLimit: 5 });
  const plain = received({ topic: "orders", type: "order.placed", payload: {} });
  await expect(forward([mail])(plain)).rejects.toThrow("is not a job");
  expect(await forward([mail], { otherwise: (event) => event.type })(plain)).toBe("order.placed");
  await expect(forward([mail])(received(job("other", "receipt", {})))).rejects.toThrow('"other" is unknown');
  for (const payload of ["{", "null", {}, job("mail", "receipt", "too large").payload]) {
    await expect(forward([mail])(received({ topic: "bullmq", type: "bullmq.job", payload }))).rejects.toThrow(NeverRetryError);
  }
  expect(mail.add).not.toHaveBeenCalled();
  expect(() => forward([])).toThrow("no queues");
  expect(() => forward([mail, queueOf("mail")])).toThrow("same name");
});

test("a queue that fails or hangs is an outage, and retries do not pile up in it", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const mail = queueOf("mail");
  const [handler, event] = [forward([mail]), received(job(mail, "receipt", {}))];
  mail.add.mockRejectedValueOnce(new Error("OOM")).mockReturnValueOnce(new Promise((resolve) => setTimeout(resolve, 1200)));
  await expect(handler(event)).rejects.toThrow(RetryLaterError);
  const outcomes = [];
  for (let i = 0; i < 3; i++) {
    const outcome = handler(event, { timeout: 1000, signal: new AbortController().signal }).catch((error: Error) => error.name);
    await vi.advanceTimersByTimeAsync(500);
    outcomes.push(await outcome);
  }
  expect(outcomes).toEqual(["RetryLaterError", "RetryLaterError", true]);
  expect(mail.add).toHaveBeenCalledTimes(2);
});

// Like BullMQ's, this queue awaits its client before it writes a command.
function queueOnSocket() {
  const writes: string[][] = [];
  const stream = new Writable({
    writev(chunks, done) {
      writes.push(chunks.map(({ chunk }) => String(chunk)));
      done();
    },
  });
  const client = Promise.resolve({ stream });
  const queue = { ...queueOf("mail"), getBackend: () => ({ client }) };
  queue.add.mockImplementation(async (name) => {
    const { stream } = await client;
    if (name === "refused") throw new Error("OOM");
    return new Promise((resolve) => stream.write(name, resolve));
  });
  return { queue, writes };
}

test("jobs that are added together leave in one write before other work runs, and each has its own outcome", async () => {
  const { queue, writes } = queueOnSocket();
  const handler = forward([queue]);
  for (const round of [1, 2]) {
    const seenByOtherWork = new Promise((resolve) => setImmediate(() => resolve(writes.length)));
    const outcomes = await Promise.allSettled(["first", "refused", "last"].map((name) => handler(received(job(queue, name, {})))));
    expect(outcomes.map(({ status }) => status)).toEqual(["fulfilled", "rejected", "fulfilled"]);
    expect(await seenByOtherWork).toBe(round);
  }
  expect(writes).toEqual([["first", "last"], ["first", "last"]]);
});

test("fake timers do not leave a queue's socket corked", async () => {
  const { queue, writes } = queueOnSocket();
  const nextTick = vi.spyOn(process, "nextTick").mockImplementationOnce(() => {});
  onTestFinished(() => nextTick.mockRestore());
  await forward([queue])(received(job(queue, "receipt", {})));
  expect(writes).toEqual([["receipt"]]);
});

test.each([
  ["has no socket", () => ({ client: Promise.resolve({}) })],
  ["is not Redis", () => ({})],
  ["has failed", () => ({ client: Promise.reject(new Error("closed")) })],
])("only add decides the outcome if the queue's client %s", async (_, getBackend) => {
  const queue = { ...queueOf("mail"), getBackend };
  expect(await forward([queue])(received(job(queue, "receipt", {})))).toBe(true);
  expect(queue.add).toHaveBeenCalledOnce();
});

test("a delay that has passed is none", () => {
  expect(assertJob(written(job("mail", "reminder", {}, { delay: -5 }))).opts).toEqual({ delay: 0 });
});

const tenantQueue = (prefix: string) => ({ ...queueOf("mail"), qualifiedName: `${prefix}:mail` });

test("jobs that can replace or suppress each other share a key", () => {
  const key = (opts: object, queue = tenantQueue("bull")) => written(job(queue, "index", {}, opts))[0]!.key;
  expect(key({})).toBeFalsy();
  expect(key({ jobId: "a" })).toBe("bull:mail:a");
  expect(key({ jobId: "b", deduplication: { id: "a" } })).toBe("bull:mail:a");
  expect(job("mail", "index", {}, { jobId: "a" }).key).toBe("bull:mail:a");
  expect(key({ jobId: "a" }, tenantQueue("other"))).toBe("other:mail:a");
  const long = "x".repeat(10_240);
  expect(key({ jobId: long })).toBe(key({ jobId: long }));
  expect(key({ jobId: long })).not.toBe(key({ jobId: `${long}y` }));
});

test("a job reaches only the queue with its prefix", async () => {
  const [a, b] = [tenantQueue("a"), tenantQueue("b")];
  await expect(forward([a])(received(job(b, "of b", {})))).rejects.toThrow('"b:mail" is unknown');
  await expect(forward([a, b])(received(job("mail", "of either", {})))).rejects.toThrow("the job has no prefix");
  await forward([a, b])(received(job(b, "of b", {})));
  await forward([a])(received(job("mail", "by name", {})));
  expect([a, b].map((queue) => queue.add.mock.calls.map(([name]) => name))).toEqual([["by name"], ["of b"]]);
});

test("a job is added in its writer's trace", async () => {
  const context = new AsyncLocalStorage<object>();
  const contextManager = {
    active: () => context.getStore() ?? {},
    getMetadata: JSON.stringify,
    fromMetadata: (_: object, metadata: string) => JSON.parse(metadata),
    with: context.run.bind(context),
  };
  const mail = { ...queueOf("mail"), opts: { telemetry: { contextManager } } };
  const seen: unknown[] = [];
  mail.add.mockImplementation(async () => seen.push(context.getStore()));
  const traceparent = `00-${"1".repeat(32)}-${"2".repeat(16)}-01`;
  const trace = { traceparent, baggage: "tenant=a" };
  const events = context.run(trace, () => [
    job(mail, "receipt", {}),
    { ...job("mail", "receipt", {}), headers: { traceparent } },
    { ...job(mail, "receipt", {}, { telemetry: { omitContext: true } }), headers: { traceparent } },
    job("mail", "receipt", {}, { telemetry: { metadata: "unreadable" } }),
  ]);
  for (const event of events) await forward([mail])(received(event));
  expect(seen).toEqual([trace, { traceparent }, undefined, undefined]);

  const untraced = queueOf("mail");
  await forward([untraced])(received(events[0]!));
  expect(untraced.add.mock.calls[0]![2]).toMatchObject({ telemetry: { metadata: JSON.stringify(trace) } });
});

test("the helpers assert a job", () => {
  const events = written({ topic: "orders", payload: {} }, job("mail", "receipt", { order: 17 }, { delay: 5, attempts: 3 }));
  expect(assertJob(events, { queue: queueOf("mail"), name: "receipt", data: { order: 17 }, opts: { delay: 5 } }).id).toBe(events[1]!.id);
  for (const match of [{ queue: "other" }, { name: "other" }, { data: {} }, { opts: { delay: 6 } }, { id: "other" }]) {
    expect(() => assertJob(events, match)).toThrow(/no written job matches [^]*receipt/);
    assertNoJob(events, match);
  }
  expect(() => assertNoJob(events)).toThrow("a written job matches");
  expect(() => assertNoJob(events, { payload: {} } as never)).toThrow('no field "payload"');
});
