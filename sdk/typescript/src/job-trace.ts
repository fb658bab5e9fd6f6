// Carries the writer's trace to a job, through the telemetry that the application gave its Queue.
import type { ReceivedEvent } from "./cloudevent.js";
import type { StoredJob } from "./job.js";

interface ContextManager {
  active(): unknown;
  getMetadata(context: unknown): string;
  fromMetadata(active: unknown, metadata: string): unknown;
  with<Result>(context: unknown, work: () => Result): Result;
}

type Telemetry = { metadata?: string; omitContext?: boolean } | undefined;

function contextsOf(queue: { opts?: { telemetry?: { contextManager?: ContextManager } } }): ContextManager | undefined {
  return queue.opts?.telemetry?.contextManager;
}

/** Returns the option `telemetry` with the active context, as `queue.add` would set it. */
export function telemetryOf(queue: object, { opts }: StoredJob): Telemetry {
  const given = opts.telemetry as Telemetry;
  const contexts = contextsOf(queue);
  return !contexts || given?.omitContext ? given : { metadata: contexts.getMetadata(contexts.active()) };
}

/** Calls `add` in the writer's context, because `queue.add` overwrites a job's context with the active one. */
export function inWritersTrace<Result>(queue: object, { opts }: StoredJob, event: ReceivedEvent, add: () => Result): Result {
  const stored = opts.telemetry as Telemetry;
  const contexts = contextsOf(queue);
  if (!contexts || stored?.omitContext) return add();
  let context: unknown;
  try {
    // A writer without a Queue left its trace only in the event's headers, which bullmq-otel reads as JSON.
    context = contexts.fromMetadata(contexts.active(), stored?.metadata ?? JSON.stringify(event.headers));
  } catch {
    return add(); // A trace that cannot be read must not hold up the job.
  }
  return contexts.with(context, add);
}
