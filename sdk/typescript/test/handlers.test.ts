// The table of handlers by type, and what a database's error means in a handler.
import { expect, test } from "vitest";
import { StatementTimeoutError, verdictOf } from "../src/failure.js";
import { byType } from "../src/handlers.js";
import { vectors } from "./world.js";

test.each(vectors("errors"))("what a database's error means: $name", ({ state, number, means }) => {
  const cause = Object.assign(new Error("planned"), number ? { errno: number, sqlState: state } : { code: state });
  const verdict = verdictOf(new Error("wrapped", { cause }));
  expect(verdict === undefined).toBe(means === "failure");
  expect(verdict instanceof StatementTimeoutError).toBe(means === "timeout");
});

test("a table refuses mistakes", () => {
  expect(() => byType({})).toThrow("no event type");
  expect(() => byType({ placed: undefined as never })).toThrow("not a function");
  expect(() => byType({ placed: String }, { ignore: ["placed"] })).toThrow("twice");
  expect(() => byType({ placed: String }, { ignore: "audit.*" as never })).toThrow("not a list");
});
