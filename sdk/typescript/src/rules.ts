// The rules for texts, numbers and headers. The vectors in sdk/vectors keep them equal to Go's.
import type { Problem } from "./errors.js";
import { hasMethod } from "./session.js";

export const maxInt32 = 2n ** 31n - 1n;
export const maxInt64 = 2n ** 63n - 1n;

export function tooLong(bytes: number, limit: number): Problem {
  return ["too_long", `${bytes} bytes, at most ${limit} are allowed`];
}

/** Says why a value cannot be stored as text of at most `limit` bytes. */
export function textProblem(text: unknown, limit: number): Problem | undefined {
  if (typeof text !== "string") return ["malformed", "not a string"];
  // A UTF-16 unit takes at most three bytes, so short texts need no counting.
  if (text.length * 3 > limit && Buffer.byteLength(text) > limit) return tooLong(Buffer.byteLength(text), limit);
  // Drivers replace a lone surrogate with U+FFFD, which would make different keys equal.
  if (!text.isWellFormed()) return ["not_utf8", "not UTF-8: contains a lone surrogate"];
  return text.includes("\0") ? ["nul", "contains NUL"] : undefined;
}

/** What a key may be. An integer is stored as its digits, and MongoDB's `ObjectId` or `UUID` as its usual text. */
export type Key = string | number | bigint | { readonly _bsontype: string; toHexString(): string };

/** Returns the name of a class of the package bson, which need not be installed. */
function bsonTypeOf(value: unknown): unknown {
  return (value as { _bsontype?: unknown } | null | undefined)?._bsontype;
}

export function keyProblem(key: unknown, limit: number): Problem | undefined {
  if (typeof key === "string" || typeof key === "bigint" || Number.isSafeInteger(key)) return textProblem(String(key), limit);
  if (bsonTypeOf(key) && hasMethod(key, "toHexString")) return textProblem(String(key), limit);
  return ["malformed", "not a string, a safe integer, a bigint or an ObjectId"];
}

export function requiredProblem(text: unknown, limit: number): Problem | undefined {
  return text === "" ? ["empty", "empty"] : textProblem(text, limit);
}

/** Says why a text cannot stand in a header line. */
export function lineProblem(text: string): Problem | undefined {
  return /[^ -~\x80-\uffff]/.test(text) ? ["control_character", "contains a control character"] : undefined;
}

export function versionProblem(version: unknown, max: bigint): Problem | undefined {
  if (typeof version !== "bigint" && !Number.isSafeInteger(version)) {
    return ["malformed", "not a safe integer or a bigint"];
  }
  const n = version as number | bigint;
  return n < 0 || n > max ? ["out_of_range", `${n} is not between 0 and ${max}`] : undefined;
}

// Protocols and brokers give these names a meaning of their own.
const reservedNames = new Set([
  "authorization", "connection", "content-encoding", "content-length", "content-type", "cookie", "date",
  "expect", "host", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade", "user-agent",
  "status", "cc", "bcc", "x-delay", "x-death", "x-delivery-count", "x-match", "id",
]);
const reservedPrefix =
  /^(?:ce[-_]|cloudevents|postrider|nats-|x-first-death-|x-last-death-|x-stream-|aws\.|amazon\.|goog|proxy-|webhook-|_watermill)/;

export function headerProblem(name: string, value: unknown): Problem | undefined {
  if (name === "") return ["name_empty", "empty name"];
  if (!/^[\w!#$%&'*+.^`|~-]+$/.test(name)) {
    return ["name_not_token", "name is not an HTTP token (letters, digits and !#$%&'*+-.^_`|~)"];
  }
  const lower = name.toLowerCase();
  if (reservedNames.has(lower)) return ["name_reserved", "name is reserved by a protocol or a broker"];
  const prefix = reservedPrefix.exec(lower);
  if (prefix) return ["prefix_reserved", `prefix ${prefix[0]} is reserved`];
  if (typeof value !== "string") return ["malformed", "value is not a string"];
  if (!value.isWellFormed()) return ["value_not_utf8", "value is not UTF-8: contains a lone surrogate"];
  return /[\0\r\n]/.test(value) ? ["value_nul_cr_lf", "value contains NUL, CR or LF"] : undefined;
}

/** Returns the name of a built-in class. Unlike instanceof, it also works in Jest's sandbox. */
export function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice(8, -1);
}

/** Returns a Buffer over the same memory. */
export function bufferOf(view: ArrayBufferView): Buffer {
  return Buffer.isBuffer(view) ? view : Buffer.from(view.buffer, view.byteOffset, view.byteLength);
}
