// Runs the tests that docs/guides/typescript.md shows, in the application that they take for granted.
import { readFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { join } from "node:path";
import express from "express";
import Knex from "knex";
import pg from "pg";
import { Inbox } from "postrider/knex";
import { Outbox } from "postrider/pg";
import { byType } from "postrider/relay";
import * as testing from "postrider/testing";
import { expressWebhook } from "postrider/webhook";
import { Webhook } from "standardwebhooks";
import * as vitest from "vitest";
import { database } from "./drivers.js";
import { sdk } from "./world.js";

const secret = `whsec_${"A".repeat(32)}`;
const knex = Knex({ client: "pg", connection: database("POSTGRES") });
const client = new pg.Client(database("POSTGRES"));
await client.connect();
await client.query("DELETE FROM outbox; CREATE TABLE invoices (order_id text)");
const placeOrder = (tx: pg.Client, id: number) => new Outbox().write(tx, { topic: "orders", key: id, type: "order.placed", payload: { id } });
const app = express().post("/events", expressWebhook(new Webhook(secret), (event) =>
  knex.transaction((tx) => new Inbox().process(tx, "billing", event, () => tx("invoices").insert({ order_id: event.key })))));

vitest.afterAll(async () => {
  await client.query("ROLLBACK; DROP TABLE invoices; DELETE FROM inbox");
  await Promise.all([client.end(), knex.destroy()]);
});

const guide = readFileSync(join(sdk, "../../docs/guides/typescript.md"), "utf8");
const modules = {
  vitest,
  "postrider/knex": { Inbox },
  "postrider/relay": { byType },
  "postrider/testing": testing,
  "postrider/webhook": { expressWebhook },
  standardwebhooks: { Webhook },
};

/** Runs the first snippet after a heading, with `scope` as its free variables. */
function run(heading: string, scope: object): void {
  const snippet = stripTypeScriptTypes(/```ts\n([^]*?)```/m.exec(guide.split(heading)[1]!)![1]!);
  const code = snippet.replace(/^import (.*) from (".*");/gm, "const $1 = modules[$2];");
  new Function("modules", ...Object.keys(scope), code)(modules, ...Object.values(scope));
}

run("## Test your code", { app, client, knex, placeOrder, secret });

vitest.test("an ignored event gets an entry in the inbox, and an unknown one fails", async () => {
  const app = express();
  run("### Ignore an event inside the inbox", { app, knex, secret });
  await client.query("DELETE FROM invoices; DELETE FROM inbox");
  await client.query("BEGIN");
  await new Outbox().write(client, ["order.placed", "cart.filled", "order.new"].map((type) => ({ topic: "orders", key: 17, type, payload: {} })));
  const events = await testing.writtenEvents((sql) => client.query(sql));
  await client.query("ROLLBACK");

  await testing.deliver(events.slice(0, 2), app, { path: "/events", secret, twice: true });
  await vitest.expect(testing.deliver(events.slice(2), app, { path: "/events", secret })).rejects.toThrow();
  vitest.expect(await knex("invoices")).toHaveLength(1);
  vitest.expect(await knex("inbox")).toHaveLength(2);
});
