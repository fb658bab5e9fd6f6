// BullMQ deduplicates by the order and the times in which jobs are added. A backlog changes both,
// so these functions restore the order and the times in which the jobs were written.
//
// A `ttl` thus counts from the write, so that a delay in forwarding does not lengthen it. In two cases,
// it still counts from when the first job reached Redis: if `deduplication` has `extend` but not
// `replace`, and if the first job had its own `jobId` and has been removed, so that its time is unknown.
import { createHash } from "node:crypto";
import type { StoredJob } from "./job.js";
import { keyProblem } from "./rules.js";
import { hasMethod } from "./session.js";

interface Options {
  jobId?: string;
  timestamp?: number;
  deduplication?: { id: string; ttl?: number; extend?: boolean; replace?: boolean; keepLastIfActive?: boolean };
}

interface DeduplicatingQueue {
  getDeduplicationJobId(id: string): Promise<string | null>;
  getJob(id: string): Promise<{ timestamp: number } | undefined>;
  removeDeduplicationKey(id: string): Promise<unknown>;
}

/** Returns the key that a job shares with those that it can replace or suppress. Other jobs have none, and are forwarded in parallel. */
export function keyOf({ queue, qualifiedName = `bull:${queue}`, opts }: StoredJob): string | undefined {
  const { deduplication, jobId } = opts as Options;
  const id = deduplication?.id ?? jobId;
  if (!id) return undefined;
  const key = `${qualifiedName}:${id}`;
  return keyProblem(key, 1024) ? createHash("sha256").update(key).digest("hex") : key;
}

/** Ends the window of an earlier job's `ttl` if it had passed when this job was written. Redis counts it from the forwarding. */
export async function endLapsedWindow(target: object, { opts }: StoredJob): Promise<void> {
  const { deduplication, timestamp } = opts as Options;
  if (!deduplication?.ttl || !timestamp || !hasMethod(target, "getDeduplicationJobId")) return;
  // The first option ignores the ttl. With the others, jobs that left no trace have extended the window.
  if (deduplication.keepLastIfActive || (deduplication.extend && !deduplication.replace)) return;
  const queue = target as DeduplicatingQueue;
  const earlier = await queue.getDeduplicationJobId(deduplication.id);
  if (!earlier) return;
  const began = (await queue.getJob(earlier))?.timestamp ?? timeOf(earlier);
  if (began !== undefined && began + deduplication.ttl <= timestamp) await queue.removeDeduplicationKey(deduplication.id);
}

// Of a removed job, only the id remains. An event's id is a UUIDv7, which begins with its time.
function timeOf(id: string): number | undefined {
  return /^[\da-f]{8}-[\da-f]{4}-7/.test(id) ? parseInt(id.slice(0, 13).replace("-", ""), 16) : undefined;
}
