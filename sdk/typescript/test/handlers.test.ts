// The table of handlers by type, and what a database's error means in a handler.
import { expect, test } from "vitest";
import { GuessedOutageError, StatementTimeoutError, verdictOf } from "../src/failure.js";
import { byType } from "../src/handlers.js";
import { received } from "../src/testing.js";
import { vectors } from "./world.js";

test.each(vectors("errors"))("what a database's error means: $name", ({ state, number, means, free }) => {
  const cause = Object.assign(new Error("planned"), number ? { errno: number, sqlState: state } : { code: state });
  const verdict = verdictOf(new Error("wrapped", { cause }));
  expect(verdict === undefined).toBe(means === "failure");
  expect(verdict instanceof StatementTimeoutError).toBe(means === "timeout");
  expect(verdict instanceof GuessedOutageError).toBe(means === "outage" && !free);
});

test.each([
  [{ message: "Query read timeout" }, true],
  [{ message: "select pg_sleep(9) - Query read timeout" }, true],
  [{ code: "PROTOCOL_SEQUENCE_TIMEOUT", message: "Query inactivity timeout" }, true],
  [{ name: "KnexTimeoutError", message: "Defined query timeout of 50ms exceeded when running query." }, true],
  [{ name: "KnexTimeoutError", message: "Knex: Timeout acquiring a connection. The pool is probably full." }, false],
  [{ code: "PROTOCOL_SEQUENCE_TIMEOUT", message: "Handshake inactivity timeout" }, false],
])("a driver's own limit %j is a statement's timeout: %s", (error, timeout) => {
  expect(verdictOf(error)).toBeDefined();
  expect(verdictOf(error) instanceof StatementTimeoutError).toBe(timeout);
});

test("a table refuses mistakes", () => {
  expect(() => byType({})).toThrow("no event type");
  expect(() => byType({ placed: undefined as never })).toThrow("not a function");
  expect(() => byType({ placed: String }, { ignore: ["placed"] })).toThrow("twice");
  expect(() => byType({ placed: String }, { ignore: "audit.*" as never })).toThrow("not a list");
});

test("a table takes a test's event, and answers an ignored one as a webhook needs it", () => {
  const table = byType({ "order.placed": (event) => [event.topic, event.key, event.generation, event.json()] }, { ignore: ["cart.*"] });
  const delivery = { signal: new AbortController().signal, timeout: 1 };
  expect(table(received({ topic: "orders", key: "17", type: "order.placed", payload: { id: 17 } }), delivery)).toEqual(["orders", "17", 0, { id: 17 }]);
  expect(table(received({ topic: "carts", type: "cart.filled", payload: {} }), delivery)).toBe(true);
});
