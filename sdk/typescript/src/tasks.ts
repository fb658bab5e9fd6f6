// Keeps a handler that knows nothing of jobs and tasks from acknowledging them.
//
// A handler can wrap a forwarder in any way, so only its call shows whether it passes a job on.
// The forwarder reports each job that it gets. Without that report, the job stays in the outbox.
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
}

// An AsyncLocalStorage would not follow a handler through a queue of callbacks.
const inHandlers = new Set<Task>();
let hasForwarder = false;
let ignoredLastTask = false;

const tasksOf = (id: string): Task[] => [...inHandlers].filter((task) => task.id === id);

/** Records that the application has built a forwarder. */
export function noteForwarder(): void {
  hasForwarder = true;
}

/** Records that a forwarder has got a job. Its outcome then counts, whatever it is. */
export function noteForwarded({ id }: { id: string }): void {
  for (const task of tasksOf(id)) task.forwarded = true;
}

/** An inbox calls this while it can still undo its record, because a forwarder may be behind it. */
export function noteProcessed({ id }: { id: string }, applied: boolean): void {
  if (tasksOf(id).length === 0) return;
  if (applied && !hasForwarder) throw new NotForwardedError(); // The next release would skip the job as a duplicate.
  if (!applied && hasForwarder && !ignoredLastTask) noteForwarded({ id });
}

/** Rejects with NotForwardedError if the event is a job or a task, and `handle` gives it to no forwarder. */
export async function requireForwarding(event: ReceivedEvent, handle: () => unknown): Promise<unknown> {
  if (event.type !== jobType && !event.contentType.startsWith("application/vnd.celery.")) return handle();
  const task: Task = { id: event.id, forwarded: false };
  inHandlers.add(task);
  try {
    const result = await handle();
    ignoredLastTask = !task.forwarded;
    if (task.forwarded) return result;
  } catch (cause) {
    throw task.forwarded || verdictOf(cause) ? cause : new NotForwardedError({ cause }); // Many handlers throw for an unknown type.
  } finally {
    inHandlers.delete(task);
  }
  throw new NotForwardedError();
}
