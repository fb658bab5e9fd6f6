// Runs the relay with the application, as a supervised child process.
import cluster from "node:cluster";
import { applicationName } from "./application-name.js";
import { Calls, type RelayHandler } from "./calls.js";
import { findCommand } from "./command.js";
import { type DrainReport, runPass } from "./drain.js";
import { jobTopic, queueHeader } from "./job.js";
import { type Command, Supervisor } from "./supervisor.js";
import { forwarders, hasForwarder } from "./tasks.js";
import { unknownNames } from "./warnings.js";
import { writerArguments } from "./writers.js";

export type { RelayedEvent } from "./cloudevent.js";
export type { DrainReport, Leftover } from "./drain.js";
export { byType, type ByTypeOptions } from "./handlers.js";
export { RelayError } from "./errors.js";
export type { Delivery, Handler, RelayHandler } from "./calls.js";

/** Configures `startRelay`. It needs a `database` with a `handler` or a `broker`, or else a `config`. */
export interface RelayOptions {
  /** The database's URL, such as `sqlite:shop.db`. */
  database?: string | undefined;
  /** Gets each event at least once, and those of a key in order. */
  handler?: RelayHandler | undefined;
  /**
   * The name by which relays compare handlers. A relay stands by while one with another target serves
   * the outbox. Default the package's name and the entry script, such as `shop/dist/server`.
   */
  handlerName?: string | undefined;
  /** The URL of a broker to publish to. */
  broker?: string | undefined;
  /** The path of a configuration file. A `handler` or `broker` replaces its broker `default`. */
  config?: string | undefined;
  /** The schema of the tables, as for `Outbox`. */
  schema?: string | undefined;
  /** The name of the outbox table, as for `Outbox`. */
  table?: string | undefined;
  /** The prefix of the other tables, as for `Outbox`. */
  prefix?: string | undefined;
  /** How many milliseconds a delivery may take, and `stop` waits for it. Default 30,000 for a handler. */
  timeout?: number | undefined;
  /** How many calls of the handler may run at once. Default 4. If the handler is the result of `forward`, jobs get 128. */
  concurrency?: number | undefined;
  /** How often an event may fail, or 0 for no limit. By default, a handler's event is retried for about a day. */
  maxAttempts?: number | undefined;
  /** What follows the last attempt. Default `dead_letter` for a handler. */
  onFailure?: "dead_letter" | "block" | undefined;
  /** The path of the command. Default the one that was installed with the library, or else `postrider` in PATH. */
  command?: string | undefined;
  /** Another name for `command`. */
  binary?: string | undefined;
  /** Gets each line of the relay's log, and the handler's failures. Default `console.error`. */
  log?: ((line: string) => void) | undefined;
}

/** Configures `drainRelay`. */
export interface DrainOptions extends RelayOptions {
  /** After how many milliseconds the pass waits only for the events in flight. By default, it has no limit. */
  timeLimit?: number | undefined;
}

/** A running relay. It keeps the process alive until it is stopped. */
export interface Relay {
  /** The id of the relay's process, or undefined between two processes and after `stop`. */
  readonly pid: number | undefined;
  /**
   * Takes no more events, waits for those in flight, and resolves when the relay has exited. It is safe to call twice.
   * A call from this relay's handler resolves at once, because the handler's own event is in flight.
   */
  stop(): Promise<void>;
}

const defaultTimeout = 30_000;
const defaultConcurrency = 4; // It leaves the application a connection: most pools have 10, and Sequelize's has 5.
const forwarderConcurrency = 128; // Jobs share one connection, and the more of them a write has, the less each costs.
const exitTime = 2000; // A relay records its last outcomes after it has drained.

const warnOfUnknown = unknownNames("option", [
  "database", "handler", "handlerName", "broker", "config", "schema", "table", "prefix", "timeout", "concurrency", "maxAttempts", "onFailure", "command", "binary", "log",
]);

/**
 * Starts a relay that delivers to a function or publishes to a broker. It rejects for a wrong setting,
 * but not for an unreachable database. The relay is restarted if it exits, and ends with this process,
 * even after SIGKILL. In a worker of `cluster`, it also stops when that worker disconnects.
 * If the process ends without a call of `stop`, the events in flight are delivered again later.
 */
export async function startRelay(options: RelayOptions): Promise<Relay> {
  validate("startRelay", options);
  const command = commandOf(options, ["--report-start"]);
  const supervisor = await Supervisor.start(command);
  let stopped: Promise<void> | undefined;
  const stop = () => (stopped ??= supervisor.stop().then(() => {
    cluster.worker?.off("disconnect", leave);
  }));
  // A primary that disconnects a worker expects it to exit.
  const leave = () => void stop();
  cluster.worker?.once("disconnect", leave);
  return {
    get pid() {
      return supervisor.pid;
    },
    stop() {
      const exited = stop();
      return command.calls?.isInHandler() ? Promise.resolve() : exited;
    },
  };
}

/**
 * Delivers the events that are committed and due, and resolves to what has happened. The report's `left` tells
 * of failed events, and of a pass that `timeLimit` has ended. It rejects for a wrong setting or an unreachable database.
 */
export async function drainRelay({ timeLimit, ...options }: DrainOptions): Promise<DrainReport> {
  validate("drainRelay", options);
  requireInteger("drainRelay", "timeLimit", timeLimit, 1);
  return runPass(commandOf(options, ["--once", "--log-format=json"]), timeLimit);
}

const logToConsole = (line: string): void => console.error(line);

function callsOf({ handler, concurrency, timeout = defaultTimeout, log = logToConsole }: RelayOptions): Calls | undefined {
  if (!handler) return undefined;
  const forwarder = concurrency === undefined ? forwarders.get(handler) : undefined;
  const jobConcurrency = forwarder && !forwarder.onlyJobs ? forwarderConcurrency : undefined;
  concurrency ??= forwarder?.onlyJobs ? forwarderConcurrency : defaultConcurrency;
  return new Calls(handler, { concurrency, jobConcurrency, timeout, log });
}

function commandOf(options: RelayOptions, flags: string[]): Command {
  const { timeout = defaultTimeout, log = logToConsole } = options;
  return {
    binary: options.command ?? options.binary ?? findCommand() ?? "postrider",
    args: argumentsOf(options, options.handler ? [...flags, "--handler-stream"] : flags),
    env: environmentOf(options),
    calls: callsOf(options),
    cwd: process.cwd(),
    grace: timeout + exitTime,
    log,
  };
}

function validate(caller: string, options: RelayOptions): void {
  warnOfUnknown(options);
  const { database, handler, broker, config, concurrency, maxAttempts, onFailure } = options;
  const refuse = (wrong: unknown, problem: string) => {
    if (wrong) throw new TypeError(`${caller}: ${problem}`);
  };
  refuse(!database && !config, "no database (hint: pass its URL as database, or a configuration file as config)");
  refuse(!handler && !broker && !config, "no destination (hint: pass a handler, a broker or a config)");
  refuse(handler !== undefined && typeof handler !== "function", "the handler is not a function");
  refuse(handler && broker, "both a handler and a broker (hint: to use both, route the topics in a config)");
  refuse(concurrency !== undefined && !handler, "concurrency is only for a handler");
  refuse(config && (maxAttempts ?? onFailure) !== undefined, "maxAttempts and onFailure are not valid with config (hint: set them in the file's routes)");
  for (const [name, least] of [["timeout", 1], ["concurrency", 1], ["maxAttempts", 0]] as const) {
    requireInteger(caller, name, options[name], least);
  }
}

function requireInteger(caller: string, name: string, value: number | undefined, least: number): void {
  const most = 2 ** 31 - 1 - exitTime; // A longer timer fires at once.
  if (value === undefined) return;
  const inRange = value >= least && value <= most;
  if (!Number.isInteger(value) || !inRange) throw new RangeError(`${caller}: ${name} ${value}: not an integer from ${least} to ${most}`);
}

function argumentsOf({ config, schema, table, prefix, handler, handlerName }: RelayOptions, mode: string[]): string[] {
  const flags = {
    // An empty file keeps the relay from reading a postrider.yaml that happens to be there.
    config: config || (process.platform === "win32" ? "NUL" : "/dev/null"),
    schema, table, prefix,
    "handler-name": handler && (handlerName || applicationName(process)),
  };
  return ["relay", "--until-stdin-closes", ...mode, ...writerArguments(), ...Object.entries(flags).flatMap(([name, value]) => (value ? [`--${name}=${value}`] : []))];
}

// URLs contain secrets, and every user of the machine can read a process's arguments.
function environmentOf(options: RelayOptions): NodeJS.ProcessEnv {
  const { database, handler, broker, config, timeout } = options;
  const foreign = config ? /^POSTRIDER_(BROKER|DATABASE|CONFIG)$/i : /^POSTRIDER_/i;
  const milliseconds = timeout ?? (handler && defaultTimeout);
  const duration = milliseconds && `${milliseconds}ms`;
  const settings = {
    DATABASE: database || undefined,
    BROKER: broker || undefined,
    RELAY__PUBLISH_TIMEOUT: duration,
    RELAY__DRAIN_TIMEOUT: duration,
    ...(!config && { ...routesOf(options), ADMIN__LISTEN: "off" }),
  };
  return Object.fromEntries([
    ...Object.entries(process.env).filter(([name]) => !foreign.test(name)),
    ...Object.entries(settings).flatMap(([name, value]) => (value === undefined ? [] : [[`POSTRIDER_${name}`, String(value)]])),
  ]) as NodeJS.ProcessEnv;
}

// A relay lets no destination delay another, so each queue of BullMQ is one. The fragment is not sent, so the
// handler sees the plain topic. The route's header stands in for that of a job from an earlier release.
// With a configuration file, the library sets up no routes, so the file must have this one itself.
function routesOf({ handler, maxAttempts: attempts, onFailure }: RelayOptions): Record<string, string | number | undefined> {
  const policy = onFailure ?? (handler && "dead_letter");
  if (!handler || !hasForwarder()) return { ROUTES__0__MAX_ATTEMPTS: attempts, ROUTES__0__ON_FAILURE: policy };
  return {
    ROUTES__0__TOPIC: jobTopic,
    ROUTES__0__DESTINATION: `{topic}#{header.${queueHeader}}`,
    [`ROUTES__0__HEADERS__${queueHeader.toUpperCase()}`]: "-",
    ROUTES__0__MAX_ATTEMPTS: attempts,
    ROUTES__0__ON_FAILURE: policy,
    ROUTES__1__MAX_ATTEMPTS: attempts,
    ROUTES__1__ON_FAILURE: policy,
  };
}
