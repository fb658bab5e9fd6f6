// How a BullMQ job is stored in an event, and the rules that it must keep.
import { kindOf } from "./rules.js";
import { unknownNames } from "./warnings.js";

export const jobTopic = "bullmq";
/** The type that marks an event as a job. */
export const jobType = "bullmq.job";
/**
 * The header by which a relay keeps the queues apart. A topic for each queue would miss the routes that name
 * `jobTopic`, and those relays would send the jobs elsewhere.
 */
export const queueHeader = "bullmq_queue";

/** An event's payload: the queue's name, and the arguments of `queue.add`. */
export interface StoredJob {
  queue: string;
  /** The queue's name with its prefix. It is missing if the writer knew only the name. */
  qualifiedName?: string | undefined;
  name: string;
  data: unknown;
  opts: Record<string, unknown>;
}

type Rule = [holds: (value: unknown) => boolean, expected: string];

const fieldsOf = (value: unknown) => (kindOf(value) === "Object" ? (value as Record<string, unknown>) : undefined);
const isText = (value: unknown): value is string => typeof value === "string" && value !== "";
const isAmount = (value: unknown, most = Number.MAX_SAFE_INTEGER) => typeof value === "number" && value >= 0 && value <= most;
const isCount = (value: unknown, most?: number) => Number.isInteger(value) && isAmount(value, most);

const amount: Rule = [isAmount, "a number that is not negative"];
const count: Rule = [isCount, "an integer that is not negative"];
const retention: Rule = [(value) => typeof value === "boolean" || isCount(value) || !!fieldsOf(value), "a boolean, a count or an object"];
const maxPriority = 2 ** 21 - 1;

const rules: Record<string, Rule> = {
  jobId: [(id) => isText(id) && !/^-?\d+$|:/.test(id), "a string that is no integer and has no colon"],
  priority: [(value) => isCount(value, maxPriority), `an integer from 0 to ${maxPriority}`],
  delay: amount,
  timestamp: amount,
  attempts: count,
  keepLogs: count,
  stackTraceLimit: count,
  sizeLimit: count,
  lifo: [(value) => typeof value === "boolean", "a boolean"],
  removeOnComplete: retention,
  removeOnFail: retention,
  backoff: [(value) => {
    const { type, delay = 0, jitter = 0 } = fieldsOf(value) ?? {};
    return isAmount(value) || (isText(type) && isAmount(delay) && isAmount(jitter, 1));
  }, "a delay, or an object with a type, a delay and a jitter from 0 to 1"],
  deduplication: [(value) => {
    const { id, ttl = 0 } = fieldsOf(value) ?? {};
    return isText(id) && isCount(ttl);
  }, "an object with an id, and an integer as its ttl"],
  telemetry: [(value) => !!fieldsOf(value), "an object"],
};

// Flows and schedules are not safe to add twice, and BullMQ has removed debounce.
const unsupported = /^(parent|repeat|repeatJobKey|debounce|(failParent|continueParent|ignoreDependency|removeDependency)OnFailure)$/;
const warnOfUnknown = unknownNames("job option", Object.keys(rules), "is passed to BullMQ unchecked");

/** Returns why BullMQ would refuse a job. The reason never quotes the job's data. */
export function jobProblem(job: unknown): string | undefined {
  const { queue, name, data, opts } = fieldsOf(job) ?? {};
  if (!isText(queue) || queue.includes(":")) return "the queue's name must be a string without a colon";
  if (typeof name !== "string") return "the name must be a string";
  if (typeof data === "function" || typeof data === "symbol") return `the data is a ${typeof data}, which cannot be JSON`;
  const options = fieldsOf(opts);
  if (!options) return "the options must be an object";
  for (const [option, value] of Object.entries(options)) {
    if (value == null) continue;
    if (unsupported.test(option)) return `the option ${option} is not supported (hint: add flows and schedules from a worker)`;
    const rule = Object.hasOwn(rules, option) ? rules[option] : undefined;
    if (rule && !rule[0](value)) return `the option ${option} must be ${rule[1]}`;
  }
  warnOfUnknown(options);
  if (!options.sizeLimit) return undefined;
  const size = Buffer.byteLength(JSON.stringify(data === undefined ? {} : data, (_, value: unknown) => (typeof value === "bigint" ? String(value) : value)));
  return size > Number(options.sizeLimit) ? `the data has ${size} bytes, and sizeLimit is ${Number(options.sizeLimit)}` : undefined;
}
