import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { promisify } from "node:util";
import pg from "pg";
import { writtenEvents } from "postrider/testing";
import { expect, test } from "vitest";
import { ticketServer } from "../examples/tickets.js";
import { database } from "./drivers.js";
import { scratch, sdk, setting } from "./world.js";

test("each booking gets its tickets once, though the relay delivers it twice", async ({ onTestFinished }) => {
  const pool = new pg.Pool({ connectionString: database("POSTGRES") });
  const secret = `whsec_${Buffer.alloc(32, 7).toString("base64")}`;
  const server = ticketServer(pool, secret).listen(0, "127.0.0.1");
  onTestFinished(() => server.close() && pool.end());
  await once(server, "listening");
  const base = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  await pool.query(`${readFileSync(join(sdk, "examples/tickets.sql"), "utf8")} DELETE FROM outbox; INSERT INTO shows VALUES ('größe 1', 3)`);

  const post = async (path: string, seats: unknown) =>
    (await fetch(base + path, { method: "POST", body: JSON.stringify({ show: "größe 1", email: "a@example.com", seats }) })).status;
  expect([await post("/bookings", 2), await post("/bookings", 2), await post("/bookings", "1"), await post("/events", 1)]).toEqual([201, 409, 400, 401]);
  expect(await writtenEvents((sql) => pool.query(sql))).toMatchObject([{ type: "booking.made", key: "größe 1", json: { seats: 2 } }]);
  await pool.query("INSERT INTO outbox (event_id, topic, key, type, payload) SELECT event_id, topic, key, type, payload FROM outbox");

  const config = join(scratch(), "postrider.yaml");
  writeFileSync(config, JSON.stringify({ brokers: [{ name: "default", url: `${base}/events`, options: { secret, allow_private: "127.0.0.1" } }] }));
  await promisify(execFile)(setting("BINARY"), ["relay", "--once", "--config", config, "--database", database("POSTGRES")]);
  expect((await pool.query("SELECT number FROM tickets ORDER BY 1")).rows).toEqual([{ number: 1 }, { number: 2 }]);
  expect(await writtenEvents((sql) => pool.query(sql))).toEqual([]);
});
