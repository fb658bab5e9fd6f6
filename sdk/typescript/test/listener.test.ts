import { once } from "node:events";
import { NeverRetryError, RetryLaterError } from "postrider";
import { Webhook } from "standardwebhooks";
import { expect, onTestFinished, test, vi } from "vitest";
import { type Handler, Listener, receiptOf } from "../src/listener.js";
import { reportProgress } from "../src/progress.js";
import { forgetForwarders, noteForwarded, noteForwarder, noteProcessed } from "../src/tasks.js";
import { vectors } from "./world.js";

const keyOf = (secret: string) => Buffer.from(secret.slice("whsec_".length), "base64");

async function listen(handler: Handler) {
  const log = vi.fn();
  const listener = new Listener(handler, { concurrency: 2, timeout: 600_000 }, log);
  const url = new URL(await listener.open());
  onTestFinished(() => listener.close());
  const own = url.searchParams.get("secret")!;
  async function post({ id = "1", secret = own, path = url.pathname, time = new Date(), headers = {}, ...init }: RequestInit & { id?: string; secret?: string; path?: string; time?: Date } = {}) {
    const timestamp = String(Math.floor(time.getTime() / 1000));
    const response = await fetch(url.origin + path, { method: "POST", body: "{}", ...init, headers: {
      "ce-specversion": "1.0", "ce-id": id, "webhook-id": id, "webhook-timestamp": timestamp, "webhook-signature": new Webhook(secret).sign(id, time, "{}"), ...headers,
    } });
    const receipt = response.headers.get("postrider-receipt");
    return { status: response.status, text: await response.text(), proven: receipt && receipt === receiptOf(keyOf(own), id, timestamp, response.status), headers: Object.fromEntries(response.headers) };
  }
  return { post, log, url, secret: own };
}

test.each(vectors("receipts"))("receipt: $name", ({ secret, id, timestamp, status, receipt, valid }) => {
  expect(receiptOf(keyOf(secret), id, timestamp, status) === receipt).toBe(valid);
});

test("a stranger reaches no handler, and gets no receipt", async () => {
  const handler = vi.fn();
  const [{ post, log, url }, other] = [await listen(handler), await listen(handler)];
  expect(url.hostname).toBe("127.0.0.1");
  for (const request of [
    { secret: other.secret }, { path: other.url.pathname }, { path: "/" }, { body: "[]" }, { time: new Date(Date.now() - 3_600_000) },
    { headers: { "webhook-signature": "" } }, { headers: { "ce-id": "2" } },
  ]) expect(await post(request), JSON.stringify(request)).toMatchObject({ status: 401, proven: null });
  expect(await post({ method: "HEAD", body: null })).toMatchObject({ status: 405, proven: null });
  expect([handler.mock.calls, log.mock.calls]).toEqual([[], []]);
  expect(await post()).toMatchObject({ status: 204, proven: true });
});

test.each<[string, Handler, number, object]>([
  ["a bug", () => Promise.reject(new Error("private")), 500, {}],
  ["an ignored failure of the inbox", () => reportProgress("started"), 500, {}],
  ["a generator that nobody runs", function* () { yield; }, 500, {}],
  ["an asynchronous generator that nobody runs", async function* () { yield; }, 500, {}],
  ["an observable to which nobody subscribes", async () => ({ subscribe() {}, pipe() {} }), 500, {}],
  ["an outage", () => Promise.reject(Object.assign(new Error("private"), { code: "ECONNREFUSED" })), 503, {}],
  ["a delay", () => Promise.reject(new RetryLaterError("private", { delay: 2000 })), 503, { "retry-after": "2" }],
  ["a refusal", () => Promise.reject(new NeverRetryError("private")), 413, { "postrider-retry": "never" }],
])("%s is logged, and answered with a receipt", async (_, handler, status, headers) => {
  const { post, log } = await listen(handler);
  expect(await post()).toMatchObject({ status, proven: true, headers, text: expect.not.stringContaining("private") });
  expect(log).toHaveBeenCalledOnce();
});

test("a signed request in another format is refused with a receipt", async () => {
  const { post } = await listen(() => {});
  expect(await post({ headers: { "ce-specversion": "" } })).toMatchObject({ status: 400, proven: true });
});

test("the signal aborts when the relay gives up, and not after an answer", async () => {
  const relay = new AbortController();
  const signals: AbortSignal[] = [];
  const { post } = await listen((_, { signal }) => signals.push(signal) === 2 && (relay.abort(), once(signal, "abort")));
  await post();
  await expect(post({ signal: relay.signal })).rejects.toThrow();
  if (!signals[1]!.aborted) await once(signals[1]!, "abort");
  expect(signals.map(({ aborted }) => aborted)).toEqual([false, true]);
});

test("a call that fails after its signal has aborted is repeated, and uses no attempt", async () => {
  const relay = new AbortController();
  const handler = vi.fn<Handler>().mockImplementationOnce(async (_, { signal }) => {
    relay.abort();
    await once(signal, "abort");
    signal.throwIfAborted();
  });
  const { post } = await listen(handler);
  await expect(post({ signal: relay.signal })).rejects.toThrow();
  expect([(await post()).status, handler.mock.calls.length]).toEqual([204, 2]);
});

test("a job is acknowledged only if it has reached a forwarder, now or behind an inbox", async () => {
  const status = async (handler: Handler, id = "1") => (await (await listen(handler)).post({ id, headers: { "ce-type": "bullmq.job" } })).status;
  const commit = vi.fn();
  forgetForwarders();
  onTestFinished(forgetForwarders);
  expect(await status((event) => (noteProcessed(event, true), commit()))).toBe(503);
  expect(commit).not.toHaveBeenCalled();
  const send = vi.fn(noteForwarded);
  noteForwarder(["mail"], send);
  const duplicate: Handler = (event) => noteProcessed(event, false);
  expect([await status(duplicate, "from-before-a-restart"), send.mock.calls.length]).toEqual([204, 1]);
  expect([await status((event) => (noteProcessed(event, false), noteForwarded(event)), "2"), send.mock.calls.length]).toEqual([204, 1]);
  noteForwarder(["another queue"], send);
  expect([await status(() => {}), await status(duplicate)]).toEqual([503, 503]);
  expect([await status((event) => noteForwarded({ ...event })), await status(duplicate)]).toEqual([204, 204]);
  expect(await status((event) => (noteForwarded(event), Promise.reject(new Error("an unknown queue"))))).toBe(500);
});
