import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { PassThrough } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { NeverRetryError, RetryLaterError } from "postrider";
import { expect, onTestFinished, test, vi } from "vitest";
import { Calls, type Handler } from "../src/calls.js";
import { BrokenFrameError, FrameReader, FrameWriter, type Message } from "../src/frames.js";
import { reportProgress } from "../src/progress.js";
import { forgetForwarders, noteForwarded, noteForwarder, noteProcessed } from "../src/tasks.js";
import { Feed } from "./processes.js";
import { bytes, type Case, text, vectors } from "./world.js";

const fromRelay = vectors("frames").filter(({ sender }) => sender === "relay");

function read(stream: Buffer, size: number) {
  const reader = new FrameReader();
  const got = { events: [] as object[], output: "", broken: false };
  try {
    for (let at = 0; at < stream.length; at += size) {
      for (const frame of reader.read(stream.subarray(at, at + size))) {
        if (frame.kind === "event") got.events.push({ ...frame.event, payload: frame.event.payload?.toString("hex"), json: undefined });
        if (frame.kind === "output") got.output += frame.text.toString();
      }
    }
  } catch (error) {
    if (!(error instanceof BrokenFrameError)) throw error;
    got.broken = true;
  }
  return got;
}

test.each(fromRelay)("frames are read however they are split: $name", ({ bytes: stream, events, output = "", broken = false }) => {
  const expected = events.map(({ content_type, schema_version, subject_version, ...e }: Case) => ({
    ...e, key: text(e.key).replace("\ud800", "\udcff"), contentType: content_type, schemaVersion: schema_version, subjectVersion: BigInt(subject_version),
    payload: e.payload === null ? undefined : bytes(e.payload).toString("hex"), created: e.created && new Date(e.created), replay: e.generation,
    attempt: 1, lastAttempt: false,
  }));
  for (const size of [1, 7, 1 << 20]) expect(read(bytes(stream), size)).toEqual({ events: expected, output, broken });
});

test("damaged frames are read alike or refused", () => {
  let seed = 1;
  const below = (limit: number) => (seed = (seed * 48_271) % (2 ** 31 - 1)) % limit;
  for (let round = 0; round < 3000; round++) {
    const stream = bytes(fromRelay[below(fromRelay.length)]!.bytes).subarray(0, 1000);
    stream[below(stream.length)] = below(256);
    expect(read(stream, 1 + below(99))).toEqual(read(stream, stream.length));
  }
});

test.each(vectors("frames").filter(({ heads }) => heads?.length))("frames share one write: $name", async ({ heads, bytes: stream }) => {
  const writes = new Feed<Buffer>();
  const writer = new FrameWriter(writes.push);
  for (const head of heads) writer.send(head);
  expect(await writes.until((all) => all.length)).toEqual([bytes(stream)]);
});

/** Plays the relay of a handler. */
function serve(handler: Handler, log = vi.fn(), calls = new Calls(handler, { concurrency: 2, timeout: 600_000, log })) {
  const [pipe, sent] = [new PassThrough(), new Feed<Message>()];
  const ended = calls.serve({ send: sent.push, flush() {} } as unknown as FrameWriter, pipe, () => {});
  const writer = new FrameWriter((frames) => pipe.write(frames));
  const send = (head: object) => writer.send(head as Message);
  async function call(fields: object = {}) {
    const before = sent.all.length;
    send({ ...JSON.parse(fromRelay[0]!.bytes[1]), call: "c", ...fields });
    return (await sent.until((all) => all.length > before))[before]!;
  }
  return { call, send, sent, log, pipe, ended, restart: () => serve(handler, log, calls) };
}

const blockTheLoop = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);

test.each<[string, Handler, string, string, number?]>([
  ["a bug", () => Promise.reject(new RangeError("private")), "failed", "RangeError"],
  ["a thrown value", () => Promise.reject({ name: "privateError" }), "failed", "Object"],
  ["a rejection without a reason", () => Promise.reject(), "failed", "undefined"],
  ["a DOMException", () => Promise.reject(new DOMException("private", "DataError")), "failed", "DataError"],
  ["an ignored failure of the inbox", () => reportProgress("started"), "failed", "TypeError"],
  ["a generator that nobody runs", function* () { yield; }, "failed", "TypeError"],
  ["an asynchronous generator that nobody runs", async function* () { yield; }, "failed", "TypeError"],
  ["an observable to which nobody subscribes", async () => ({ subscribe() {}, pipe() {} }), "failed", "TypeError"],
  ["an outage", () => Promise.reject(Object.assign(new Error("private"), { code: "ECONNREFUSED" })), "retry_later", "Error", 0],
  ["a delay", () => Promise.reject(new RetryLaterError("private", { delay: 2000 })), "retry_later", "RetryLaterError", 2],
  ["an endless delay", () => Promise.reject(new RetryLaterError("private", { delay: Infinity })), "retry_later", "RetryLaterError", 3600],
  ["a refusal", () => Promise.reject(new NeverRetryError("private")), "never_retry", "NeverRetryError"],
])("%s is logged, and the relay learns only its class", async (_, handler, kind, name, delay) => {
  const { call, log } = serve(handler);
  expect(await call()).toEqual({ call: "c", kind, class: name, delay });
  expect(log).toHaveBeenCalledOnce();
});

test("a timeout of fetch is a guess, which the relay checks", async () => {
  const { call } = serve(() => Promise.reject(new DOMException("private", "TimeoutError")));
  expect(await call()).toEqual({ call: "c", kind: "retry_later", class: "TimeoutError", guess: true });
});

test("a call that fails after its signal has aborted has timed out", async () => {
  const { call, send } = serve(async (_, delivery) => {
    const { signal } = { ...delivery };
    send({ kind: "timeout", call: "c" });
    await once(signal, "abort");
    signal.throwIfAborted();
  });
  expect(await call()).toEqual({ call: "c", kind: "aborted", timeout: true });
});

test("the outcome of a call that blocks the event loop does not wait for the next call", async () => {
  const outcomesBefore = new Feed<number>();
  const { call, sent } = serve(() => {
    outcomesBefore.push(sent.all.filter(({ kind }) => kind === "delivered").length);
    blockTheLoop();
  });
  await Promise.all([call(), call({ call: "next" })]);
  expect(await outcomesBefore.until((all) => all.length === 2)).toEqual([0, 1]);
});

test("a job is acknowledged only if it has reached a forwarder, now or behind an inbox", async () => {
  const outcome = async (handler: Handler, id = "1") => (await serve(handler).call({ id, type: "bullmq.job" })).kind;
  const commit = vi.fn();
  forgetForwarders();
  onTestFinished(forgetForwarders);
  expect(await outcome((event) => (noteProcessed(event, true), commit()))).toBe("unforwarded");
  expect(commit).not.toHaveBeenCalled();
  const send = vi.fn(noteForwarded);
  noteForwarder(["mail"], send);
  const duplicate: Handler = (event) => noteProcessed(event, false);
  expect([await outcome(duplicate, "from-before-a-restart"), send.mock.calls.length]).toEqual(["delivered", 1]);
  expect([await outcome((event) => (noteProcessed(event, false), noteForwarded(event)), "2"), send.mock.calls.length]).toEqual(["delivered", 1]);
  noteForwarder(["another queue"], send);
  expect([await outcome(() => {}), await outcome(duplicate)]).toEqual(["unforwarded", "unforwarded"]);
  expect([await outcome((event) => noteForwarded({ ...event })), await outcome(duplicate)]).toEqual(["delivered", "delivered"]);
  expect(await outcome((event) => (noteForwarded(event), Promise.reject(new Error("an unknown queue"))))).toBe("failed");
});

test("a call that timed out while it waited in the pipe does not begin", async () => {
  const handler = vi.fn();
  const { call, send } = serve(handler);
  const outcome = call();
  send({ kind: "timeout", call: "c" });
  expect(await outcome).toEqual({ kind: "aborted", call: "c" });
  expect(handler).not.toHaveBeenCalled();
});

test("a call that timed out while an earlier one blocked the event loop does not begin", async () => {
  const handler = vi.fn(() => (blockTheLoop(), send({ kind: "timeout", call: "next" })));
  const { call, send, sent } = serve(handler as Handler);
  await Promise.all([call(), call({ call: "next" })]);
  expect(await sent.until((all) => all.length === 3)).toContainEqual({ kind: "aborted", call: "next" });
  expect(handler).toHaveBeenCalledOnce();
});

test("a call whose timeout is behind a large frame does not begin", async () => {
  const handler = vi.fn();
  const { pipe, sent } = serve(handler);
  const writes = new Feed<Buffer>();
  const writer = new FrameWriter(writes.push);
  for (const head of [{ ...JSON.parse(fromRelay[0]!.bytes[1]), call: "c" }, { kind: "output", pad: "x".repeat(1 << 20) }, { kind: "timeout", call: "c" }]) writer.send(head);
  const [frames] = await writes.until((all) => all.length);
  for (let at = 0; at < frames!.length; at += 1 << 16) await nextTurn(pipe.write(frames!.subarray(at, at + (1 << 16))));
  expect((await sent.until((all) => all.length === 2))[1]).toEqual({ kind: "aborted", call: "c" });
  expect(handler).not.toHaveBeenCalled();
});

test("if the relay dies while the event loop is blocked, no call begins, and the next relay gets the outcome", async () => {
  const handler = vi.fn(() => void (blockTheLoop(), pipe.end()));
  const { call, pipe, ended, restart } = serve(handler as Handler);
  void Promise.all([call(), call({ call: "next" })]);
  await ended;
  await nextTurn();
  expect(handler).toHaveBeenCalledOnce();
  expect(await restart().sent.until((all) => all.length === 2)).toMatchObject([{ running: ["c"] }, { kind: "delivered", call: "c" }]);
});

test.each(["begins after an outcome", "is recalled", "is returned after a delay", "is returned after a long wait"])("a call that is sent ahead %s", async (fate) => {
  const begun = new Feed<{ end: (result?: unknown) => void; signal: AbortSignal; sentBefore: number }>();
  const { call, send, sent } = serve((_, { signal }) => new Promise((end) => begun.push({ end, signal, sentBefore: sent.all.length })));
  for (const name of ["first", "second", "ahead"]) void call({ call: name });
  const [first] = await begun.until((all) => all.length >= 2);
  send({ kind: "recall", call: "first" });
  if (fate === "is recalled") send({ kind: "recall", call: "ahead" });
  if (fate.endsWith("wait")) {
    const clock = vi.spyOn(performance, "now").mockReturnValue(performance.now() + 10_000);
    onTestFinished(() => clock.mockRestore());
  }
  first!.end(fate.endsWith("delay") && Promise.reject(new RetryLaterError("busy", { delay: 2000 })));
  await sent.until((all) => all.length > 1);
  const begins = fate.startsWith("begins");
  expect(begun.all.map(({ sentBefore }) => sentBefore)).toEqual(begins ? [1, 1, 2] : [1, 1]);
  expect(sent.all.filter(({ kind }) => kind === "aborted")).toEqual(begins ? [] : [{ kind: "aborted", call: "ahead" }]);
  expect(first!.signal.aborted).toBe(false);
});

test("calls run if a test has faked the timers before it imports the library", () => {
  const script = `require("node:test").mock.timers.enable();
    const { Calls } = require("./dist/calls.js");
    const calls = new Calls(() => {}, { concurrency: 1 });
    const pipe = new (require("node:stream").PassThrough)();
    calls.serve({ send: ({ kind }) => console.log(kind), flush() {} }, pipe);
    pipe.write(require("node:fs").readFileSync(0));`;
  const printed = execFileSync(process.execPath, ["--no-warnings", "--input-type=commonjs", "-e", script], { input: bytes(fromRelay[0]!.bytes) });
  expect(printed.toString()).toBe("start\ndelivered\n");
});
