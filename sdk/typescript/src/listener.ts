// The HTTP server through which a child relay calls the application's handler.
//
// Each side proves that it holds a secret that only the two processes know. The relay signs its
// requests, and the listener adds a receipt to its answers. So nobody else can call the handler,
// and a server that takes over the port cannot acknowledge an event.
import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { unescape } from "node:querystring";
import { inspect, types } from "node:util";
import { type Answer, answerTo } from "./answer.js";
import { Calls } from "./calls.js";
import type { ReceivedEvent, RelayedEvent } from "./cloudevent.js";
import { decodeWebhook, type WebhookVerifier } from "./decode.js";
import { SignatureError } from "./errors.js";
import { verdictOf } from "./failure.js";
import { type Progress, requestProgress } from "./progress.js";
import { hasMethod } from "./session.js";
import { requireForwarding } from "./tasks.js";

/** Describes one call of a handler. */
export interface Delivery {
  /** Aborts when the relay no longer waits for this call. If the call then fails, the event is retried. */
  readonly signal: AbortSignal;
  /** How many milliseconds the relay waits. */
  readonly timeout: number;
}

/** Handles an event at least once. The event is delivered when it returns or its promise resolves, and is retried if it throws. */
export type Handler = (event: ReceivedEvent, delivery: Delivery) => unknown;

/** A `Handler` that also reads the fields that only a relay gives. */
export type RelayHandler = (event: RelayedEvent, delivery: Delivery) => unknown;

const toleranceSeconds = 300;

function same(given: string | undefined, expected: string): boolean {
  const [a, b] = [Buffer.from(given ?? ""), Buffer.from(expected)];
  return a.length === b.length && timingSafeEqual(a, b);
}

function sign(key: Buffer, text: string, body: Buffer | string = ""): string {
  return `v1,${createHmac("sha256", key).update(text).update(body).digest("base64")}`;
}

/** Returns the header postrider-receipt for the answer to a verified request. */
export function receiptOf(key: Buffer, id: string, timestamp: string, status: number): string {
  return sign(key, `receipt.${id}.${timestamp}.${status}`);
}

function verifierOf(key: Buffer): WebhookVerifier {
  return {
    verify(body, { "webhook-id": id, "webhook-timestamp": timestamp, "webhook-signature": signatures = "" }) {
      const expected = sign(key, `${id}.${timestamp}.`, body);
      const fresh = Math.abs(Date.now() / 1000 - Number(timestamp)) <= toleranceSeconds;
      if (!fresh || !signatures.split(" ").some((each) => same(each, expected))) throw new Error("the request is not from this relay");
    },
  };
}

function deliveryOf(response: ServerResponse, timeout: number): { delivery: Delivery; aborted: () => boolean } {
  let controller: AbortController | undefined; // Most handlers never ask for the signal, which is costly to make.
  const delivery = {
    timeout,
    get signal() {
      if (controller) return controller.signal;
      const made = (controller = new AbortController());
      const abort = () => response.writableEnded || made.abort(new Error("the relay no longer waits for this call"));
      if (response.destroyed) abort();
      else response.once("close", abort);
      return made.signal;
    },
  };
  return { delivery, aborted: () => controller?.signal.aborted ?? false };
}

/** Refuses a result that does its work only when it is read, or the event would count as delivered. */
function requireFinished(result: unknown): void {
  if (types.isGeneratorObject(result)) throw new TypeError("the handler returned a generator instead of doing its work (hint: use an async function)");
  if (hasMethod(result, "subscribe") && hasMethod(result, "pipe")) {
    throw new TypeError("the handler returned an observable instead of doing its work (hint: return lastValueFrom(observable))");
  }
}

/** Serves one handler on a loopback port. */
export class Listener {
  readonly #key = randomBytes(32);
  readonly #verifier = verifierOf(this.#key);
  // A signature can be checked only after the whole body is in memory. The path refuses strangers before that.
  readonly #path = `/${randomBytes(16).toString("hex")}/`;
  // Node's own refusals have no receipt, so the relay would repeat such a request for ever. Hence the limits are lifted.
  readonly #server = createServer({ maxHeaderSize: 64 << 20, requestTimeout: 0, keepAliveTimeout: 0 });
  readonly #calls: Calls;
  readonly #running = new Set<Progress | undefined>();

  constructor(private readonly handler: RelayHandler, private readonly limits: { concurrency: number; timeout: number }, private readonly log: (line: string) => void) {
    this.#calls = new Calls(limits.concurrency, limits.timeout);
    this.#server.maxHeadersCount = 0;
    this.#server.on("request", (request, response) => this.#receive(request, response));
  }

  /** Starts to listen, and returns the URL of the relay's broker. It contains the secret, and its path carries the topic. */
  async open(): Promise<string> {
    // Without `exclusive`, the workers of a cluster would share one port, which their primary holds.
    await once(this.#server.listen({ host: "127.0.0.1", port: 0, exclusive: true }), "listening");
    this.#server.on("error", (error) => this.log(`postrider: listener: ${error.message}`));
    const options = new URLSearchParams({
      allow_private: "127.0.0.1", receipt: "true", reject_statuses: "500", suspect_unanswered: "true", secret: `whsec_${this.#key.toString("base64")}`,
    });
    options.set("concurrency", String(this.limits.concurrency));
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}${this.#path}{destination}?${options}`;
  }

  /** Reports whether the caller is part of a call of the handler that has not ended. */
  isInHandler(): boolean {
    return this.#running.has(requestProgress.getStore());
  }

  /** Frees the port. Call it only after the relay has exited. */
  close(): Promise<void> {
    return new Promise((resolve) => this.#server.close(() => resolve()).closeAllConnections());
  }

  #receive(request: IncomingMessage, response: ServerResponse): void {
    if (request.method !== "POST") return void response.writeHead(405, { allow: "POST", connection: "close" }).end();
    if (!same(request.url?.slice(0, this.#path.length), this.#path)) return void response.writeHead(401, { connection: "close" }).end();
    const chunks: Buffer[] = [];
    request.on("data", (chunk: Buffer) => chunks.push(chunk)).on("end", () => {
      this.#answer(request, Buffer.concat(chunks), response).catch(() => response.destroy());
    });
  }

  async #answer({ headers, url = "" }: IncomingMessage, body: Buffer, response: ServerResponse): Promise<void> {
    const reply = ([status, text, more]: Answer) => {
      const receipt = receiptOf(this.#key, String(headers["webhook-id"]), String(headers["webhook-timestamp"]), status);
      response.writeHead(status, { ...more, "postrider-receipt": receipt }).end(text);
    };
    let event: RelayedEvent;
    try {
      const received = decodeWebhook({ headers, body }, this.#verifier);
      const topic = unescape(unescape(url.slice(this.#path.length))); // A relay encodes it twice.
      event = { ...received, topic, generation: received.replay };
    } catch (error) {
      if (error instanceof SignatureError) return void response.writeHead(401).end();
      this.log(`postrider: ${String(error)} (hint: a handler's route needs the format cloudevents or structured)`);
      return reply([400, String(error)]);
    }
    // A handler that blocks the event loop delays both this request and the news that the relay has given it up.
    const leastAge = Math.max(Date.now() - (Number(headers["webhook-timestamp"]) + 1) * 1000, 0);
    const deadline = performance.now() + this.limits.timeout - leastAge;
    reply(await this.#calls.answer({ event, awaited: () => !response.destroyed && performance.now() < deadline, handle: () => this.#call(event, response) }));
  }

  async #call(event: RelayedEvent, response: ServerResponse): Promise<Answer | undefined> {
    const { delivery, aborted } = deliveryOf(response, this.limits.timeout);
    const progress: Progress = {};
    this.#running.add(progress);
    try {
      requireFinished(await requireForwarding(event, () => requestProgress.run(progress, this.handler, event, delivery)));
      if (progress.state === "started") throw new TypeError("inbox.process failed or is still running (hint: await the transaction, and let errors propagate)");
      return [204];
    } catch (error) {
      const verdict = verdictOf(error);
      this.log(`postrider: event ${JSON.stringify(event.id)} failed: ${verdict ? String(error) : inspect(error)}`);
      if (!verdict && aborted()) return undefined;
      // The relay stores the answer's text, so it gets no message that could quote the event.
      return verdict ? answerTo(verdict) : [500, "the handler failed; see the application's log"];
    } finally {
      this.#running.delete(progress);
    }
  }
}
