// The servers and the binary come from internal/test/sdktypescript.
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { OutboxEvent } from "postrider";

export function setting(name: string): string {
  const value = process.env[`SDK_TEST_${name}`];
  if (!value) throw new Error(`SDK_TEST_${name} is not set (hint: run "go test ./internal/test/sdktypescript")`);
  return value;
}

/** Whether the variations run too. */
export const fullTier = process.env.SDK_TEST_VARIATIONS === "all";

/** Returns the usual cases, or all of them in the full tier. */
export function tiered<T>(cases: readonly T[], usual: (each: T) => boolean): T[] {
  return cases.filter((each) => fullTier || usual(each));
}

export const sdk = fileURLToPath(new URL("..", import.meta.url));
export const scratch = () => mkdtempSync(join(setting("DIR"), "test-"));
export const postrider = (...args: string[]) => execFileSync(setting("BINARY"), args, { encoding: "utf8", stdio: "pipe" });

/* eslint-disable @typescript-eslint/no-explicit-any -- sdk/vectors/README.md describes the cases */
export type Case = Record<string, any>;

export function vectors(name: string): Case[] {
  return JSON.parse(readFileSync(join(sdk, "../vectors", `${name}.json`), "utf8"));
}

export function bytes(given: any): Buffer {
  if (typeof given === "string") return Buffer.from(given);
  if (Array.isArray(given)) return Buffer.concat(given.map(bytes));
  return "hex" in given ? Buffer.from(given.hex, "hex") : Buffer.from(given.repeat.repeat(given.times));
}

/** Invalid UTF-8 becomes a lone surrogate. */
export function text(given: any): any {
  if (given == null || typeof given === "string") return given;
  const decoded = bytes(given).toString();
  return bytes(given).equals(Buffer.from(decoded)) ? decoded : decoded.replaceAll("\ufffd", "\ud800");
}

export function mapValues(object: Case | undefined, change: (value: any) => any): any {
  return object && Object.fromEntries(Object.entries(object).map(([name, value]) => [name, change(value)]));
}

export function eventOf(e: Case): OutboxEvent {
  return {
    id: e.id, topic: text(e.topic) ?? "", key: text(e.key), type: text(e.type), payload: e.payload == null ? null : bytes(e.payload),
    contentType: text(e.content_type), headers: mapValues(e.headers, text), schemaVersion: e.schema_version,
    subjectVersion: e.subject_version && BigInt(e.subject_version), availableAt: e.available_at && new Date(e.available_at),
  };
}

export function thrown(run: () => unknown): any {
  try {
    run();
  } catch (error) {
    return error;
  }
  return undefined;
}
