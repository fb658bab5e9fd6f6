// Keeps a handler that knows nothing of jobs and tasks from acknowledging them.
//
// A handler can wrap a forwarder in any way, so only its call shows whether it passes a job on.
// The forwarder reports each job that it gets. Without that report, the job stays in the outbox.
//
// An inbox's record does not prove that a job was forwarded, and it hides the job from a forwarder
// behind the inbox. So a job that an inbox skips goes straight to the process's forwarder.
import type { ReceivedEvent } from "./cloudevent.js";
import { RetryLaterError } from "./errors.js";
import { verdictOf } from "./failure.js";
import { jobType } from "./job.js";

export class NotForwardedError extends RetryLaterError {
  constructor(options?: { cause: unknown }) {
    super("a job did not reach a forwarder (hint: use forward(queues, { otherwise: handler }))", options);
  }
}

interface Task {
  readonly id: string;
  forwarded: boolean;
  skipped?: boolean;
}

type Send = (event: ReceivedEvent) => unknown;

// An AsyncLocalStorage would not follow a handler through a queue of callbacks.
const inHandlers = new Set<Task>();
// The first forwarder. It loses `send` if another has different queues.
let forwarder: { queues: readonly unknown[]; send?: Send } | undefined;
const acknowledged: string[] = [];
const mostAcknowledged = 1000;

/** The results of `forward`. Unlike a handler that wraps them, they take no database connection for a job. */
export const forwarders = new WeakMap<object, { onlyJobs: boolean }>();

const tasksOf = (id: string): Task[] => [...inHandlers].filter((task) => task.id === id);

/** Records that the application has built a forwarder. */
export function noteForwarder(queues: readonly unknown[], send: Send): void {
  const first = (forwarder ??= { queues, send });
  if (queues.some((queue) => !first.queues.includes(queue))) delete first.send;
}

/** Reports whether the application has built a forwarder. */
export function hasForwarder(): boolean {
  return forwarder !== undefined;
}

/** Restores the state of a new process, for tests. */
export function forgetForwarders(): void {
  forwarder = undefined;
  acknowledged.length = 0;
}

/** Records that a forwarder has got a job. Its outcome then counts, whatever it is. */
export function noteForwarded({ id }: { id: string }): void {
  for (const task of tasksOf(id)) task.forwarded = true;
}

/** An inbox calls this while it can still undo its record, because a forwarder may be behind it. */
export function noteProcessed({ id }: { id: string }, applied: boolean): void {
  for (const task of tasksOf(id)) {
    if (applied && !forwarder) throw new NotForwardedError(); // The next release would skip the job as a duplicate.
    task.skipped ||= !applied;
  }
}

/** Rejects with NotForwardedError if the event is a job or a task, and `handle` gives it to no forwarder. */
export async function requireForwarding(event: ReceivedEvent, handle: () => unknown): Promise<unknown> {
  if (event.type !== jobType && !event.contentType.startsWith("application/vnd.celery.")) return handle();
  const task: Task = { id: event.id, forwarded: false };
  inHandlers.add(task);
  try {
    const result = await handle();
    if (task.skipped && !task.forwarded) {
      if (acknowledged.includes(task.id)) return result;
      if (event.type === jobType) await forwarder?.send?.(event);
    }
    if (task.forwarded) {
      acknowledged.push(task.id);
      if (acknowledged.length > mostAcknowledged) acknowledged.shift();
      return result;
    }
  } catch (cause) {
    throw task.forwarded || verdictOf(cause) ? cause : new NotForwardedError({ cause }); // Many handlers throw for an unknown type.
  } finally {
    inHandlers.delete(task);
  }
  throw new NotForwardedError();
}
