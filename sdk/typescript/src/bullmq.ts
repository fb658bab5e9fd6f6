// BullMQ jobs that commit with the application's data. `job` makes an event of a job, and `forward`
// adds it with the application's own Queue, so this package does not import BullMQ.
import type { Delivery } from "./calls.js";
import type { ReceivedEvent } from "./cloudevent.js";
import { NeverRetryError, RetryLaterError } from "./errors.js";
import type { OutboxEvent } from "./event.js";
import { jobProblem, jobTopic, jobType, queueHeader, type StoredJob } from "./job.js";
import { endLapsedWindow, keyOf } from "./job-deduplication.js";
import { inWritersTrace, telemetryOf } from "./job-trace.js";
import { gatherWrites } from "./job-writes.js";
import { kindOf } from "./rules.js";
import { hasMethod } from "./session.js";
import { typeRules } from "./handlers.js";
import { forwarders, noteForwarded, noteForwarder } from "./tasks.js";

/** A `Queue` of BullMQ. */
export interface Queue {
  readonly name: string;
  readonly qualifiedName?: string;
  readonly defaultJobOptions?: object;
  add(name: never, data: never, opts?: never): Promise<unknown>;
}

/**
 * Returns the event for `queue.add(name, data, opts)`, to be passed to `outbox.write`. The job's id is the
 * event's, unless `opts` has one. It throws a TypeError for what BullMQ would refuse, and does not use Redis.
 * The job's data is stored as JSON, by the rules for any payload.
 */
export function job<Q extends Queue>(queue: Q, ...args: Parameters<Q["add"]>): OutboxEvent;
export function job(queue: string, name: string, data: unknown, opts?: object): OutboxEvent;
export function job(queue: Queue | string, ...[name, data, opts = {}]: unknown[]): OutboxEvent {
  const target: Omit<Queue, "add"> = typeof queue === "string" ? { name: queue } : queue;
  const options = kindOf(opts) === "Object" ? withDefaults(target.defaultJobOptions, opts as object) : opts;
  const payload = { queue: target.name, qualifiedName: target.qualifiedName, name, data, opts: options } as StoredJob;
  const problem = jobProblem(payload);
  if (problem) throw new TypeError(`job ${JSON.stringify(name)}: ${problem}`);
  payload.opts.telemetry = telemetryOf(target, payload);
  return { topic: jobTopic, type: jobType, key: keyOf(payload), headers: { [queueHeader]: labelOf(payload) }, payload };
}

// The label only separates queues, so it may lose what a header cannot hold.
function labelOf({ queue, qualifiedName = `bull:${queue}` }: StoredJob): string {
  return qualifiedName.slice(-256).replace(/[\0\r\n]/g, " ").toWellFormed();
}

// As in BullMQ, a queue's defaults never give a job its id, and a negative delay is none.
function withDefaults(defaults: object | undefined, opts: { jobId?: unknown }): StoredJob["opts"] {
  const merged: StoredJob["opts"] = { ...defaults, ...opts, jobId: opts.jobId };
  if (typeof merged.delay === "number" && merged.delay < 0) merged.delay = 0;
  return merged;
}

/** Configures `forward`. In the handler of a relay, `Event` is RelayedEvent. */
export interface ForwardOptions<Result, Event extends ReceivedEvent = ReceivedEvent> {
  /** Handles the events that are not jobs. Without it, they fail. */
  otherwise?: (event: Event, delivery: Delivery) => Result | PromiseLike<Result>;
  /** For how many milliseconds Redis recognizes a repeated job that has been removed, or 0 for not at all. Default 10 minutes. */
  deduplicateFor?: number;
}

const longestWait = 5000;
// A webhook receiver passes no Delivery. This has a relay's default timeout.
const webhookDelivery = (): Delivery => ({ signal: new AbortController().signal, timeout: 5000 });

/**
 * Returns a handler for `startRelay`, or for a webhook receiver, that adds each job to its queue.
 *
 * A relay that cannot record a delivery, as after a crash, adds the job again. BullMQ ignores that repeat
 * while it has a job with the same id, and for `deduplicateFor`. A later repeat runs the job a second time.
 */
export function forward<Result = true, Event extends ReceivedEvent = ReceivedEvent>(
  queues: readonly Queue[],
  { otherwise, deduplicateFor = 600_000 }: ForwardOptions<Result, Event> = {},
) {
  if (!Array.isArray(queues) || queues.length === 0 || !queues.every((queue) => hasMethod(queue, "add"))) {
    throw new TypeError("forward: no queues (hint: pass an array of BullMQ's Queue objects)");
  }
  const queueOf = finder(queues);
  if (!Number.isSafeInteger(deduplicateFor) || deduplicateFor < 0) throw new RangeError(`deduplicateFor ${deduplicateFor}: not a number of milliseconds`);
  // A client may keep commands until Redis is back. A retry then waits for its earlier command, so that they do not pile up.
  const adding = new Map<string, Promise<unknown>>();

  function add(queue: Queue, stored: StoredJob, event: ReceivedEvent): Promise<unknown> {
    const { name, data, opts } = stored;
    opts.jobId ??= event.id;
    opts.timestamp ??= event.created?.getTime(); // BullMQ counts the delay from it.
    gatherWrites(queue);
    const prepared = endLapsedWindow(queue, stored);
    // The id alone recognizes a duplicate only until the job is removed.
    if (deduplicateFor > 0) opts.deduplication ??= { id: event.id, ttl: deduplicateFor };
    const added = prepared
      .then(() => inWritersTrace(queue, stored, event, () => queue.add(name as never, data as never, opts as never)))
      .finally(() => adding.delete(event.id));
    adding.set(event.id, added);
    return added;
  }

  const handle = async (event: Event, delivery: Delivery = webhookDelivery()): Promise<Result | true> => {
    if (event.type !== jobType) {
      if (otherwise) return otherwise(event, delivery);
      throw new Error(`forward: an event of type ${JSON.stringify(event.type)} is not a job (hint: pass a handler as the option otherwise)`);
    }
    noteForwarded(event);
    const stored = jobOf(event);
    const queue = queueOf(stored);
    stored.opts = withDefaults(queue.defaultJobOptions, stored.opts);
    refuse(jobProblem(stored));
    // The job is valid, so any failure is the queue's. The answer must come before the relay's timeout, which can use an attempt.
    try {
      await within(Math.min(longestWait, delivery.timeout / 2), adding.get(event.id) ?? add(queue, stored, event));
    } catch (cause) {
      throw new RetryLaterError(`add a job to the queue ${JSON.stringify(queue.name)}: ${String(cause)}`, { cause });
    }
    return true;
  };
  noteForwarder(queues, (event) => handle(event as Event)); // Only `otherwise` needs more than a ReceivedEvent.
  forwarders.set(handle, { onlyJobs: !otherwise });
  typeRules.set(handle, otherwise && typeRules.get(otherwise));
  return handle;
}

// Returns a function that finds a job's queue, or throws. Prefixes are compared where both sides know theirs.
function finder(queues: readonly Queue[]): (stored: StoredJob) => Queue {
  const byName = new Map<string, Map<string | undefined, Queue>>();
  for (const queue of new Set(queues)) {
    const namesakes = byName.get(queue.name) ?? new Map<string | undefined, Queue>();
    if (namesakes.has(queue.qualifiedName)) throw new TypeError("forward: two queues have the same name and prefix");
    byName.set(queue.name, namesakes.set(queue.qualifiedName, queue));
  }
  return ({ queue: name, qualifiedName }) => {
    const namesakes = byName.get(name);
    const [queue, another] = qualifiedName ? [namesakes?.get(qualifiedName) ?? namesakes?.get(undefined)] : (namesakes?.values() ?? []);
    if (!queue) throw new Error(`forward: the queue ${JSON.stringify(qualifiedName ?? name)} is unknown (hint: pass it to forward)`);
    if (another) throw new Error(`forward: several queues are named ${JSON.stringify(name)}, and the job has no prefix (hint: pass the Queue object to job)`);
    return queue;
  };
}

function refuse(problem: string | undefined): void {
  if (problem) throw new NeverRetryError(`forward: not a valid job: ${problem}`);
}

function jobOf(event: ReceivedEvent): StoredJob {
  let stored: unknown;
  try {
    stored = event.json();
  } catch {
    refuse("the payload is not JSON"); // The parser's error is dropped, because it quotes the payload.
  }
  refuse(jobProblem(stored));
  return stored as StoredJob;
}

function within(milliseconds: number, promise: Promise<unknown>): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error(`no answer within ${milliseconds} ms`)), milliseconds);
    void promise.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}
