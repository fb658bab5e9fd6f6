#!/usr/bin/env node
// postrider-launcher runs the command for "npx postrider". findCommand recognizes it by that name.
import { spawn } from "node:child_process";
import { constants } from "node:os";
import { isatty } from "node:tty";
import { findCommand, installHint } from "./command.js";

function fail(problem: string): never {
  console.error(`postrider: ${problem}`);
  process.exit(127);
}

const command = findCommand() ?? fail(`the command was not found (hint: ${installHint})`);
const args = process.argv.slice(2);

// From Node.js 22.15 on, the command replaces this process, and gets all signals directly.
const { execve } = process as { execve?: (file: string, args: string[], env: NodeJS.ProcessEnv) => never };
if (process.platform !== "win32") execve?.(command, [command, ...args], process.env);

// A terminal sends Ctrl-C to the command too, and a second signal would cut a relay's shutdown short.
const onTerminal = process.platform === "win32" || [0, 1, 2].some(isatty);
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
  process.on(signal, () => {
    if (signal !== "SIGINT" || !onTerminal) child.kill(signal);
  });
}
const child = spawn(command, args, { stdio: "inherit" });
child.on("error", (error) => fail(error.message));
child.on("exit", (code, signal) => process.exit(signal ? 128 + constants.signals[signal] : code));
