// Runs the tests that docs/guides/typescript.md shows, in the application that they take for granted.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import express from "express";
import Knex from "knex";
import pg from "pg";
import { Inbox } from "postrider/knex";
import { Outbox } from "postrider/pg";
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
const snippet = /```ts\n([^]*?)```/m.exec(guide.split("## Test your code")[1]!)![1]!;
const scope = { app, client, knex, placeOrder, secret, modules: { vitest, "postrider/testing": testing } };
new Function(...Object.keys(scope), snippet.replace(/^import (.*) from (".*");/gm, "const $1 = modules[$2];"))(...Object.values(scope));
