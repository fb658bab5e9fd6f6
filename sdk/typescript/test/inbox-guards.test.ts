// A claim that has failed must not pass for a duplicate, which the caller would acknowledge.
import { type Db, type Document, MongoClient, type RunCommandOptions } from "mongodb";
import { TransactionEndedError } from "postrider";
import { Inbox } from "postrider/mongodb";
import { expect, onTestFinished, test, vi } from "vitest";
import { type Claim, claimer } from "../src/inbox.js";
import { tablesOf } from "../src/names.js";
import { setting } from "./world.js";

/** Returns a claim on MySQL that waits for the row count of its first statement. */
function begun(): Claim {
  const claim = claimer(tablesOf("mysql", {}), {})("c", { id: "1" });
  claim.next();
  return claim;
}

/** Returns whether an event is applied if INSERT IGNORE skips its row, and the plain INSERT fails. */
function afterFailure(error: unknown): unknown {
  const claim = begun();
  claim.next(0);
  return claim.throw(error).value;
}

test("only the driver's own error proves a duplicate, whatever a query builder quotes", () => {
  const wrapped = (field: string, errno: number): Error =>
    Object.assign(new Error("failed query with the argument 'Duplicate entry'"), { [field]: Object.assign(new Error("refused"), { errno }) });
  for (const field of ["cause", "parent"]) {
    expect(afterFailure(wrapped(field, 1062))).toBe(false);
    expect(() => afterFailure(wrapped(field, 3819))).toThrow("failed query");
  }
  expect(afterFailure(new Error("Duplicate entry 'c-1' for key 'PRIMARY'"))).toBe(false);
  for (const other of [new Error("connection lost"), "connection lost"]) expect(() => afterFailure(other)).toThrow("connection lost");
});

test("a driver that counts no rows is refused", () => {
  expect(() => begun().next(NaN)).toThrow("does not report affected rows");
});

test("a claim that joins the next transaction of MongoDB prevents its commit", async () => {
  const client = new MongoClient(setting("MONGODB"));
  onTestFinished(() => client.close());
  const [real, session, handler] = [client.db(), client.startSession(), vi.fn()];
  const begin = (): void => session.startTransaction({ writeConcern: { w: "majority" } });
  const late = Object.assign(Object.create(real) as Db, {
    async command(command: Document, options?: RunCommandOptions): Promise<Document> {
      if (command.update) await session.abortTransaction().then(begin);
      return real.command(command, options);
    },
  });
  begin();
  await expect(new Inbox(late).process(session, "late", { id: "1" }, handler)).rejects.toThrow(TransactionEndedError);
  await expect(session.commitTransaction()).rejects.toThrow(TransactionEndedError);
  expect(handler).not.toHaveBeenCalled();
  expect(await real.collection("inbox").countDocuments({ "_id.consumer": "late" })).toBe(0);
});
