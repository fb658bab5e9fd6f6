// Calls a handler for the events that its relay sends, and tells the relay how each call has ended.
//
// The relay limits the calls and watches their time. A call can outlive its relay, so the next relay
// learns which ones still run, and gets their outcomes. The relay also sends calls ahead, which begin
// in their order, each after the outcome that frees its place has been written.
//
// While the event loop is blocked, a call can time out or lose its relay, and its key can move on. So
// calls begin, and outcomes leave, only in a turn that follows the loop's reading of the pipe.
import { performance } from "node:perf_hooks";
import type { Readable } from "node:stream";
import { scheduler } from "node:timers/promises";
import { inspect, types } from "node:util";
import { longestDelaySeconds } from "./answer.js";
import type { ReceivedEvent, RelayedEvent } from "./cloudevent.js";
import { NeverRetryError } from "./errors.js";
import { GuessedOutageError, lookalikeOf, StatementTimeoutError, verdictOf } from "./failure.js";
import { type Frame, FrameReader, type FrameWriter, type Outcome } from "./frames.js";
import { typeRules } from "./handlers.js";
import { type Progress, requestProgress } from "./progress.js";
import { hasMethod } from "./session.js";
import { NotForwardedError, requireForwarding } from "./tasks.js";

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

interface Settings {
  concurrency: number;
  jobConcurrency?: number | undefined;
  timeout: number;
  log: (line: string) => void;
}

// After handlers have blocked the event loop for so many milliseconds, their outcomes and the
// application's own work come before the next call.
const longestTurn = 10;
// A call that has waited so many milliseconds for a place goes back to the relay, which may have lost its key.
const longestWait = 1000;

class Call {
  readonly progress: Progress = {};
  #controller: AbortController | undefined; // Most handlers never ask for the signal, which is costly to make.
  #givenUp = false;
  timedOut = false;

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#givenUp) this.giveUp();
    return this.#controller.signal;
  }

  /** Reports whether the handler has a signal that has aborted. */
  get aborted(): boolean {
    return this.#controller?.signal.aborted ?? false;
  }

  timeOut(): void {
    this.timedOut = true;
    this.giveUp();
  }

  giveUp(): void {
    this.#givenUp = true;
    this.#controller?.abort(new Error("the relay no longer waits for this call"));
  }
}

// `signal` is an own property, so that a spread keeps it. All instances share its getter, because an
// object literal with a getter is slow to make and to collect.
class CallDelivery implements Delivery {
  static readonly #signal: PropertyDescriptor = {
    enumerable: true,
    get(this: CallDelivery) {
      return this.#call.signal;
    },
  };
  declare readonly signal: AbortSignal;
  readonly #call: Call;

  constructor(call: Call, readonly timeout: number) {
    this.#call = call;
    Object.defineProperty(this, "signal", CallDelivery.#signal);
  }
}

/** The running calls of one handler. */
export class Calls {
  readonly #running = new Map<string, Call>();
  readonly #arrived = new Map<string, { event: RelayedEvent; at: number }>(); // They have not begun.
  readonly #outcomes: (Outcome & { call: string })[] = []; // They have not been sent.
  #relay: { writer: FrameWriter; reader: FrameReader } | undefined;
  #awaitsTurn = false;

  constructor(private readonly handler: RelayHandler, private readonly settings: Settings) {}

  /** Serves one relay until its output ends, and passes on what it prints. It rejects for a broken frame. */
  serve(writer: FrameWriter, output: Readable, print: (text: Buffer) => void): Promise<void> {
    const { concurrency, jobConcurrency } = this.settings;
    const running = [...this.#running.keys(), ...this.#outcomes.map(({ call }) => call)];
    const types = typeRules.get(this.handler);
    writer.send({ kind: "start", concurrency, job_concurrency: jobConcurrency, ahead: true, running, types });
    const reader = new FrameReader();
    this.#relay = { writer, reader };
    this.#requestTurn();
    return new Promise<void>((resolve, reject) => {
      output.on("end", resolve).on("close", resolve).on("error", reject).on("data", (chunk: Buffer) => {
        try {
          for (const frame of reader.read(chunk)) this.#take(frame, print);
          this.#requestTurn();
        } catch (error) {
          output.destroy(error as Error);
        }
      });
    }).finally(() => {
      this.#relay = undefined;
      this.#arrived.clear();
      for (const call of this.#running.values()) call.giveUp();
    });
  }

  /** Reports whether the caller is part of a call of the handler that has not ended. */
  isInHandler(): boolean {
    return [...this.#running.values()].some((call) => call.progress === requestProgress.getStore());
  }

  #take(frame: Frame, print: (text: Buffer) => void): void {
    if (frame.kind === "output") print(frame.text);
    else if (frame.kind === "event") this.#arrived.set(frame.call, { event: frame.event, at: performance.now() });
    else if (this.#arrived.has(frame.call)) this.#abort(frame.call);
    else if (frame.kind === "timeout") this.#running.get(frame.call)?.timeOut();
  }

  #abort(name: string): void {
    this.#arrived.delete(name);
    this.#outcomes.push({ kind: "aborted", call: name });
  }

  #abortArrivedBefore(time: number): void {
    for (const [name, { at }] of this.#arrived) {
      if (at >= time) return;
      this.#abort(name);
    }
  }

  get #freePlaces(): number {
    return this.settings.concurrency + (this.settings.jobConcurrency ?? 0) - this.#running.size;
  }

  #requestTurn(): void {
    if (this.#awaitsTurn) return;
    this.#awaitsTurn = true;
    void this.#awaitTurn();
  }

  async #awaitTurn(): Promise<void> {
    const requested = performance.now();
    await scheduler.yield(); // A test's fake timers would replace setImmediate.
    // If other work has blocked the loop meanwhile, it reads the pipe again. Only once, since it may always be busy.
    if (performance.now() - requested >= longestTurn) await scheduler.yield();
    this.#awaitsTurn = false;
    this.#turn();
  }

  #turn(): void {
    if (!this.#relay) return;
    const { writer, reader } = this.#relay;
    for (const outcome of this.#outcomes.splice(0)) writer.send(outcome);
    writer.flush();
    if (reader.inFrame) return; // A timeout may follow it.
    const began = performance.now();
    for (const [name, { event }] of this.#arrived) {
      if (this.#freePlaces <= 0) return;
      this.#arrived.delete(name);
      void this.#run(name, event);
      if (performance.now() - began >= longestTurn) return this.#requestTurn();
    }
  }

  async #run(name: string, event: RelayedEvent): Promise<void> {
    const call = new Call();
    const delivery = new CallDelivery(call, this.settings.timeout);
    this.#running.set(name, call);
    let outcome: Outcome = { kind: "delivered" };
    try {
      requireFinished(await requireForwarding(event, () => requestProgress.run(call.progress, this.handler, event, delivery)));
      if (call.progress.state === "started") throw new TypeError("inbox.process failed or is still running (hint: await the transaction, and let errors propagate)");
    } catch (error) {
      outcome = this.#failed(error, event, call);
    }
    const othersWait = this.#arrived.size > this.#freePlaces;
    this.#running.delete(name);
    this.#outcomes.push({ call: name, ...outcome });
    if (othersWait) this.#abortArrivedBefore(outcome.delay ? Infinity : performance.now() - longestWait);
    this.#requestTurn();
  }

  #failed(error: unknown, event: RelayedEvent, call: Call): Outcome {
    let outcome: Outcome = { kind: "failed" };
    try {
      outcome = outcomeOf(error);
      this.settings.log(`postrider: event ${JSON.stringify(event.id)} failed: ${outcome.kind === "failed" ? inspect(error) : String(error)}`);
    } catch {
      // An odd error or a failing log must not leave the call without an outcome.
    }
    if (outcome.kind !== "failed" || !call.aborted) return outcome;
    return call.timedOut ? { kind: "aborted", timeout: true } : { kind: "aborted" };
  }
}

/** Refuses a result that does its work only when it is read, or the event would count as delivered. */
function requireFinished(result: unknown): void {
  if (types.isGeneratorObject(result)) throw new TypeError("the handler returned a generator instead of doing its work (hint: use an async function)");
  if (hasMethod(result, "subscribe") && hasMethod(result, "pipe")) {
    throw new TypeError("the handler returned an observable instead of doing its work (hint: return lastValueFrom(observable))");
  }
}

// The relay stores the outcome, so it gets no message that could quote the event.
function outcomeOf(error: unknown): Outcome {
  const verdict = verdictOf(error) ?? lookalikeOf(error);
  if (!verdict) return { kind: "failed", class: classOf(error) };
  if (verdict instanceof NeverRetryError) return { kind: "never_retry", class: classOf(error) };
  if (verdict instanceof NotForwardedError) return { kind: "unforwarded" };
  if (verdict instanceof StatementTimeoutError) return { kind: "retry_later", class: classOf(error), timeout: true };
  if (verdict instanceof GuessedOutageError) return { kind: "retry_later", class: classOf(error), guess: true };
  const seconds = Math.min((verdict.delay ?? 0) / 1000, longestDelaySeconds);
  return { kind: "retry_later", class: classOf(error), delay: seconds > 0 ? seconds : 0 };
}

// A bundler can rename a class, and a DOMException has its kind only in `name`. But many subclasses
// inherit the name "Error", and that of a thrown value may be data.
function classOf(error: unknown): string {
  if (error === null || error === undefined) return String(error);
  const { name, stack } = error as Partial<Error>;
  if (stack && /^\w+(Error|Exception)$/.test(String(name))) return String(name);
  return String((Object.getPrototypeOf(error) as object | null)?.constructor.name ?? "Object");
}
