import pg from "pg";
import { Outbox } from "postrider/pg";
import { startRelay } from "postrider/relay";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import { tablesOf } from "../src/names.js";
import { writerArguments } from "../src/writers.js";
import { postrider, setting, tiered, vectors } from "./world.js";

const forgetWriters = () => void Reflect.deleteProperty(globalThis, Symbol.for("postrider.writers"));

beforeEach(() => {
  forgetWriters();
  return forgetWriters;
});

test.each(vectors("schemas"))("the relay learns the writer's schema: $name", ({ schema, writes }) => {
  new Outbox({ schema });
  expect(tablesOf("postgres", { schema }).outbox).toBe(`"${writes}"."outbox"`);
  expect(writerArguments()).toEqual([`--writer-schema=${writes}`]);
});

test("a relay gets all writers or none", () => {
  for (let count = 1; count <= 1000; count++) {
    new Outbox({ schema: `tenant_${count}` });
    expect(writerArguments()).toHaveLength(count <= 100 ? count : 0);
  }
});

test.each(tiered(["in_url"], () => false))("a schema in Prisma's URL needs a writer", async (schema) => {
  const url = new URL(setting("POSTGRES"));
  const pool = new pg.Pool({ connectionString: url.href });
  onTestFinished(() => pool.end());
  await pool.query(`CREATE SCHEMA ${schema}`);
  for (const each of ["public", schema]) postrider("migrate", "up", "--database", url.href, "--schema", each, "--prefix", "twin", "--config", "/dev/null");
  url.searchParams.set("schema", schema);
  const start = () => startRelay({ binary: setting("BINARY"), database: url.href, prefix: "twin", handler: () => {}, log: () => {} });

  await expect(start()).rejects.toThrow("set the schema to");
  new Outbox({ schema });
  await (await start()).stop();
});
