// Runs "postrider relay" as a child process, and starts it again when it exits.
//
// The relay stops when its standard input closes, which the system does however this process ends.
// Node.js opens that pipe with close-on-exec and cannot fork, so no other child can hold it open.
// With a handler, the pipe also carries the outcomes, so an orderly stop is a frame.
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import type { Calls } from "./calls.js";
import { installHint } from "./command.js";
import { RelayError } from "./errors.js";
import { FrameWriter } from "./frames.js";

/** How to run the relay. */
export interface Command {
  binary: string;
  args: string[];
  env: NodeJS.ProcessEnv;
  /** Undefined unless the relay has a handler. */
  calls: Calls | undefined;
  /** Relative paths must mean the same after a restart. */
  cwd: string;
  /** How many milliseconds a stopping relay gets before it is killed. */
  grace: number;
  log: (line: string) => void;
}

const outage = " [outage]";
const startTimeout = 10_000;
const firstPause = 250;
const longestPause = 30_000;

/** Returns a function that reports the lines up to "ready". It passes on what follows: the events of the broker `stdout:`. */
function printer(report: (line: string) => void, ready: boolean): (chunk: Buffer) => void {
  let unread: Buffer = Buffer.alloc(0);
  return (chunk) => {
    unread = Buffer.concat([unread, chunk]);
    for (let end; !ready && (end = unread.indexOf("\n")) >= 0; unread = unread.subarray(end + 1)) {
      const line = unread.toString("utf8", 0, end);
      ready = line === "ready";
      report(line);
    }
    if (!ready || unread.length === 0) return;
    process.stdout.write(unread);
    unread = Buffer.alloc(0);
  };
}

/** Returns the error for a relay that could not do its work. */
export function relayError(problem: string): RelayError {
  const outdated = /unknown flag|not valid with --once/.test(problem);
  return new RelayError(problem + (outdated ? '\nhint: upgrade the command "postrider" to the release of this library' : ""));
}

/** One process of the relay. */
export class Child {
  /** Resolves to nothing once a database is open, or else to the reason why none is. */
  readonly started: Promise<string | undefined>;
  /** Resolves to the reason why the process ended. */
  readonly ended: Promise<string>;
  /** Why the handler's stream has ended early, if it has. */
  broken: string | undefined;
  #process: ChildProcessWithoutNullStreams | undefined;
  #frames: FrameWriter | undefined;

  constructor(private readonly command: Command) {
    const { promise: reported, resolve } = Promise.withResolvers<string | undefined>();
    const report = (line: string) => resolve(line === "ready" ? undefined : line.replace(/^waiting: /, ""));
    this.ended = this.#run(report).catch((error: NodeJS.ErrnoException) =>
      error.code === "ENOENT" ? `${command.binary} was not found (hint: ${installHint}, or set the option command)` : error.message);
    this.started = Promise.race([reported, this.ended]);
  }

  get pid(): number | undefined {
    return this.#process?.pid;
  }

  async stop(): Promise<void> {
    if (this.#frames) this.#frames.send({ kind: "stop" });
    else this.#process?.stdin?.destroy();
    const timer = setTimeout(() => this.#process?.kill("SIGKILL"), this.command.grace);
    await this.ended;
    clearTimeout(timer);
  }

  #run(report: (line: string) => void): Promise<string> {
    const { binary, args, env, cwd, log } = this.command;
    return new Promise<string>((resolve, reject) => {
      // On Windows, a child that is not detached is killed with this process, and would keep its lease.
      const options = { env, cwd: existsSync(cwd) ? cwd : undefined, windowsHide: true, detached: process.platform === "win32" };
      const child = (this.#process = spawn(binary, args, options).on("error", reject));
      if (child.pid === undefined) return; // The error follows, and the pipes may be missing.
      let complaint = "";
      const served = this.#serve(child, printer(report, !args.includes("--report-start")));
      createInterface({ input: child.stderr }).on("line", (line) => {
        if (complaint || line.startsWith("error: ")) complaint = `${complaint}\n${line}`.slice(0, 4096);
        log(line);
      });
      child.on("close", (code, signal) => resolve(served.then(() => this.broken ?? `exited with ${signal ?? `code ${code}`}${complaint}`)));
    }).finally(() => (this.#process = undefined));
  }

  async #serve({ stdin, stdout }: ChildProcessWithoutNullStreams, print: (chunk: Buffer) => void): Promise<void> {
    const { calls } = this.command;
    if (!calls) return void stdout.on("data", print);
    stdin.on("error", () => undefined); // The relay has ended, and the next one repeats its events.
    this.#frames = new FrameWriter((frames) => stdin.write(frames));
    try {
      await calls.serve(this.#frames, stdout, print);
    } catch (error) {
      this.broken = (error as Error).message;
    }
    stdin.destroy(); // A relay that nobody reads must end.
  }
}

/** Keeps one relay running until it is stopped. */
export class Supervisor {
  readonly #stopping = new AbortController();
  #child: Child;

  private constructor(private readonly command: Command) {
    this.#child = new Child(command);
  }

  /** Resolves once the relay has opened a database, or waits for one. If its first start fails, no process is left. */
  static async start(command: Command): Promise<Supervisor> {
    const supervisor = new Supervisor(command);
    const silence = sleep(startTimeout, `no answer within ${startTimeout} ms${outage}`, { ref: false });
    const problem = await Promise.race([supervisor.#child.started, silence]);
    if (problem?.endsWith(outage)) {
      command.log(`postrider: the relay waits for its database: ${problem.slice(0, -outage.length)}`);
    } else if (problem !== undefined) {
      await supervisor.stop();
      throw relayError(problem);
    }
    void supervisor.#restartOnExit();
    return supervisor;
  }

  get pid(): number | undefined {
    return this.#child.pid;
  }

  stop(): Promise<void> {
    this.#stopping.abort();
    return this.#child.stop();
  }

  async #restartOnExit(): Promise<void> {
    const { signal } = this.#stopping;
    for (let pause = firstPause; ; pause = Math.min(2 * pause, longestPause)) {
      const since = performance.now();
      const reason = await this.#child.ended;
      if (signal.aborted) return;
      if (performance.now() - since > longestPause) pause = firstPause;
      this.command.log(`postrider: the relay starts again in ${pause} ms: ${reason.split("\n")[0]}`);
      await sleep(pause, undefined, { signal }).catch(() => undefined);
      if (signal.aborted) return;
      this.#child = new Child(this.command);
    }
  }
}
