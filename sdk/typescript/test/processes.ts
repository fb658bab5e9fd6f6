// Runs applications as processes of their own, with the built library.
import { spawn } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { delimiter, join } from "node:path";
import { createInterface } from "node:readline";
import { expect, onTestFinished } from "vitest";
import { postrider, scratch, sdk, setting } from "./world.js";

export const patience = { timeout: 240_000, interval: 25 };

/** Collects values, and lets a test wait for one. */
export class Feed<T> {
  readonly all: T[] = [];
  readonly #changes = new EventEmitter();
  #failure: Error | undefined;

  readonly push = (value: T): void => {
    this.all.push(value);
    this.#changes.emit("change");
  };

  fail(error: Error): void {
    this.#failure = error;
    this.#changes.emit("change");
  }

  async until(holds: (all: T[]) => unknown): Promise<T[]> {
    while (!holds(this.all)) {
      if (this.#failure) throw this.#failure;
      await once(this.#changes, "change");
    }
    return this.all;
  }
}

/** Returns a new project with the library, the command's package and some others. Its folder bin has the command too. */
export function project(...packages: string[]): string {
  const directory = scratch();
  for (const folder of ["bin", `node_modules/@postrider/bin-${process.platform}-${process.arch}`]) {
    mkdirSync(join(directory, folder), { recursive: true });
    symlinkSync(setting("BINARY"), join(directory, folder, "postrider"));
  }
  mkdirSync(join(directory, "node_modules/.bin"));
  symlinkSync(join(sdk, "dist/postrider-launcher.js"), join(directory, "node_modules/.bin/postrider"));
  symlinkSync(sdk, join(directory, "node_modules/postrider"));
  for (const name of packages) symlinkSync(join(sdk, "node_modules", name), join(directory, "node_modules", name));
  return directory;
}

/** Returns the URL of a new SQLite database with Postrider's tables. */
export function migrated(directory = scratch()): string {
  const url = `sqlite:${directory}/shop.db`;
  postrider("migrate", "up", "--database", url);
  return url;
}

/** Starts a command in a project, and kills it after the test. */
export function launch(directory: string, command: string, ...args: string[]) {
  const child = spawn(command, args, { cwd: directory, env: { ...process.env, PATH: `${directory}/bin${delimiter}${process.env.PATH}` } });
  const lines = new Feed<string>();
  let stderr = "";
  createInterface({ input: child.stdout }).on("line", lines.push);
  child.stderr.on("data", (chunk) => (stderr += chunk));
  child.on("close", (code, signal) => lines.fail(new Error(`${command} ${args.join(" ")} ended with ${signal ?? code}:\n${stderr}`)));
  const exited = once(child, "exit").then(([code]) => code as number | null);
  const kill = () => (child.kill("SIGKILL"), exited);
  onTestFinished(async () => void (await kill()));
  /** Waits for `count` lines that begin with a word, and returns the numbers after it. */
  async function numbers(word: string, count = 1): Promise<number[]> {
    const found = () => lines.all.filter((line) => line.startsWith(`${word} `)).map((line) => Number(line.split(" ")[1]));
    await lines.until(() => found().length >= count);
    return found();
  }
  return { child, lines, exited, kill, numbers };
}

/** An orphan stays a zombie if nothing reaps it, as in a container without an init process. */
export function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return process.platform !== "linux" || !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, "utf8"));
  } catch {
    return false;
  }
}

export const ended = (pid: number) => expect.poll(() => isRunning(pid), patience).toBe(false);
