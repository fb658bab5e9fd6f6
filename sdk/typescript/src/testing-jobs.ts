// Assertions on the BullMQ jobs among written events.
import { inspect, isDeepStrictEqual } from "node:util";
import { jobType, type StoredJob } from "./job.js";
import type { WrittenEvent } from "./testing.js";

/** A job as it was written. */
export interface WrittenJob extends Omit<StoredJob, "qualifiedName"> {
  /** The id that the job will have in BullMQ. */
  id: string;
}

/** The fields that a job must have. `data` is compared as a whole, and `opts` only in the options that it names. */
export type JobMatch = Partial<Omit<WrittenJob, "queue">> & { queue?: string | { name: string } };

/** Returns the jobs among the events, in their order. */
export function writtenJobs(events: readonly WrittenEvent[]): WrittenJob[] {
  if ("then" in events) throw new TypeError("the events are a promise (hint: await it)");
  return events.filter(({ type }) => type === jobType).map(({ id, json }) => {
    const { queue, name, data, opts } = json as StoredJob;
    return { id: String(opts.jobId ?? id), queue, name, data, opts };
  });
}

/** Throws unless a job matches, and returns the first that does. */
export function assertJob(events: readonly WrittenEvent[], match: JobMatch = {}): WrittenJob {
  const [found, comparison] = search(events, match);
  if (!found) throw new Error(`no written job matches ${comparison()}`);
  return found;
}

/** Throws if a job matches. */
export function assertNoJob(events: readonly WrittenEvent[], match: JobMatch = {}): void {
  const [found, comparison] = search(events, match);
  if (found) throw new Error(`a written job matches ${comparison()}`);
}

function search(events: readonly WrittenEvent[], match: JobMatch): [found: WrittenJob | undefined, comparison: () => string] {
  const unknown = Object.keys(match).find((name) => !["id", "queue", "name", "data", "opts"].includes(name));
  if (unknown) throw new TypeError(`a job has no field "${unknown}"`);
  const wanted = typeof match.queue === "object" ? { ...match, queue: match.queue.name } : match;
  const { opts = {}, ...fields } = wanted;
  const has = (object: object, part: object) =>
    Object.entries(part).every(([name, want]) => isDeepStrictEqual((object as Record<string, unknown>)[name], want));
  const jobs = writtenJobs(events);
  return [
    jobs.find((job) => has(job, fields) && has(job.opts, opts)),
    () => `${inspect(wanted, { depth: 5 })} among ${inspect(jobs, { depth: 6, maxArrayLength: 20 })}`,
  ];
}
