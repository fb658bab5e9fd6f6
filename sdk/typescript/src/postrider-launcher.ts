#!/usr/bin/env node
// postrider-launcher runs the command for "npx postrider". findCommand recognizes it by that name.
import { spawn } from "node:child_process";
import { constants } from "node:os";
import { findCommand, installHint } from "./command.js";

function fail(problem: string): never {
  console.error(`postrider: ${problem}`);
  process.exit(127);
}

const command = findCommand() ?? fail(`the command was not found (hint: ${installHint})`);
const args = process.argv.slice(2);

// The command replaces this process, and gets all signals directly. Only Windows goes past this line.
if (process.platform !== "win32") process.execve?.(command, [command, ...args], process.env);

// The console sends Ctrl-C to the command too, and passing it on would cut a relay's shutdown short.
process.on("SIGINT", () => {});
for (const signal of ["SIGTERM", "SIGHUP"] as const) process.on(signal, () => child.kill(signal));
const child = spawn(command, args, { stdio: "inherit" });
child.on("error", (error) => fail(error.message));
child.on("exit", (code, signal) => process.exit(signal ? 128 + constants.signals[signal] : code));
