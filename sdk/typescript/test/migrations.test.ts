// Postrider's migrations join those of Drizzle and Prisma, and neither tool then wants to drop the tables.
import { execFile } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { PrismaPg } from "@prisma/adapter-pg";
import { bindMigrationAwareSqlAdapterFactory, ColumnTypeEnum } from "@prisma/driver-adapter-utils";
import Database from "better-sqlite3";
import mysql from "mysql2/promise";
import pg from "pg";
import { tableNames } from "postrider";
import { expect, onTestFinished, test } from "vitest";
import { fullTier, scratch, sdk, setting, tiered, vectors } from "./world.js";

const load = createRequire(import.meta.url);

// Vitest fails a run whose worker is blocked for a minute, which synchronous calls in a row can be.
const run = promisify(execFile);
const postrider = async (...args: string[]) => (await run(setting("BINARY"), args)).stdout;

/** Runs postrider-migrations, and returns the files that it wrote. */
async function add(tool: string, directory: string, input: string): Promise<string[]> {
  const running = run("node", [join(sdk, "dist/migrations.js"), tool, directory]);
  running.child.stdin!.end(input);
  return (await running).stdout.split("\n").filter(Boolean);
}

/** Adds an older release's migrations and then this one's, as an upgrade does. */
async function addInTwoSteps(tool: string, directory: string, ...flags: string[]): Promise<void> {
  const printed = await postrider("migrate", "print", "--dialect", ...flags);
  await add(tool, directory, printed.slice(0, printed.lastIndexOf("-- file: ")));
  expect(await add(tool, directory, printed)).toHaveLength(1);
}

async function emptyDatabase(server: "POSTGRES" | "MARIADB"): Promise<string> {
  const url = new URL(setting(server));
  const admin = server === "POSTGRES" ? new pg.Pool({ connectionString: url.href }) : (mysql.createPool(url.href) as unknown as pg.Pool);
  const name = `test_${crypto.randomUUID().slice(0, 8)}`;
  await admin.query(`CREATE DATABASE ${name}`);
  onTestFinished(async () => {
    await admin.query(`DROP DATABASE ${name}${server === "POSTGRES" ? " WITH (FORCE)" : ""}`);
    await admin.end();
  });
  url.pathname = name;
  return url.href;
}

/** A pool's `end` does not wait for its sessions, so dropping the database can still end one of them. */
function droppablePool(url: string): pg.Pool {
  return new pg.Pool({ connectionString: url }).on("error", (error) => {
    if ((error as pg.DatabaseError).code !== "57P01") throw error;
  });
}

function drizzleProject(dialect: string): string {
  const directory = scratch();
  mkdirSync(join(directory, "meta"));
  writeFileSync(join(directory, "meta/_journal.json"), JSON.stringify({ version: "7", dialect, entries: [] }));
  return directory;
}

async function drizzleMigrate(flavor: string, client: unknown, migrationsFolder: string) {
  const db = load(`drizzle-orm/${flavor}`).drizzle({ client });
  await load(`drizzle-orm/${flavor}/migrator`).migrate(db, { migrationsFolder });
}

/** Runs drizzle-kit for a schema of one table, and returns its output. */
async function drizzleKit(directory: string, core: string, config: object, ...args: string[]): Promise<string> {
  const module = JSON.stringify(load.resolve(`drizzle-orm/${core}-core`));
  writeFileSync(join(directory, "schema.cjs"), `const c = require(${module}); exports.orders = c.${core}Table("orders", { note: c.text() });`);
  writeFileSync(join(directory, "config.json"), JSON.stringify({ schema: "schema.cjs", ...config }));
  const command = [join(sdk, "node_modules/drizzle-kit/bin.cjs"), ...args, "--config=config.json"];
  // Its loader keeps a cache in the temporary directory, and deletes a directory named tsx there.
  return (await run("node", command, { cwd: directory, env: { ...process.env, TMPDIR: directory } })).stdout;
}

function expectOnlyOrders(output: string): void {
  expect(output).toMatch(/CREATE TABLE .orders./);
  expect(output).not.toMatch(/DROP|outbox|inbox/i);
}

const marked = "-- file: 00001_outbox.sql\n-- +goose Up\n-- +goose StatementBegin\nCREATE TABLE t (a int);\n-- +goose StatementEnd\n-- +goose Down\nDROP TABLE t;\n";

test("the line ends of Windows change no migration", async () => {
  const [file] = await add("prisma", scratch(), marked.replaceAll("\n", "\r\n"));
  expect(readFileSync(file!, "utf8")).toBe("CREATE TABLE t (a int);\n");
});

test.each(["Down", "StatementEnd"])("an input without the marker %s is refused, and nothing is written", async (marker) => {
  const directory = scratch();
  await expect(add("prisma", directory, marked.replace(`-- +goose ${marker}\n`, ""))).rejects.toThrow(`"-- +goose ${marker}" is missing`);
  expect(readdirSync(directory)).toEqual([]);
});

test.runIf(fullTier)("Drizzle creates the tables in a PostgreSQL schema of their own, and push leaves them alone", async () => {
  const [url, directory] = [await emptyDatabase("POSTGRES"), drizzleProject("postgresql")];
  await addInTwoSteps("drizzle", directory, "postgres", "--schema", "postrider");
  const pool = droppablePool(url);
  await drizzleMigrate("node-postgres", pool, directory).finally(() => pool.end());
  expectOnlyOrders(await drizzleKit(directory, "pg", { dialect: "postgresql", dbCredentials: { url } }, "push", "--verbose", "--force"));
  await postrider("relay", "--dry-run", "--database", url, "--schema", "postrider", "--broker", `file:${directory}/out`);
});

test.runIf(fullTier)("Drizzle creates the tables in MariaDB", async () => {
  const [url, directory] = [await emptyDatabase("MARIADB"), drizzleProject("mysql")];
  await add("drizzle", directory, await postrider("migrate", "print", "--dialect", "mysql"));
  const pool = mysql.createPool(url);
  await drizzleMigrate("mysql2", pool, directory).finally(() => pool.end());
  await postrider("relay", "--dry-run", "--database", url, "--broker", `file:${directory}/out`);
});

test.runIf(fullTier)("Drizzle creates the tables in SQLite, and generate leaves them alone", async () => {
  const directory = drizzleProject("sqlite");
  const url = join(directory, "test.db");
  await add("drizzle", directory, await postrider("migrate", "print", "--dialect", "sqlite"));
  const db = new Database(url);
  await drizzleMigrate("better-sqlite3", db, directory).finally(() => db.close());
  await drizzleKit(directory, "sqlite", { dialect: "sqlite", out: "." }, "generate");
  const { entries } = JSON.parse(readFileSync(join(directory, "meta/_journal.json"), "utf8"));
  expectOnlyOrders(readFileSync(join(directory, `${entries.at(-1).tag}.sql`), "utf8"));
});

function folderWith(file: string, text: string): string {
  const directory = scratch();
  mkdirSync(dirname(join(directory, file)), { recursive: true });
  writeFileSync(join(directory, file), text);
  return directory;
}

test("Drizzle 1.0 creates the tables from a folder without a journal", async () => {
  const migrationsFolder = folderWith("20260101000000_shop/migration.sql", "CREATE TABLE orders (id integer);");
  await addInTwoSteps("drizzle", migrationsFolder, "postgres", "--schema", "postrider");
  const url = await emptyDatabase("POSTGRES");
  const client = droppablePool(url);
  const db = load("drizzle-orm-next/node-postgres").drizzle({ client });
  await load("drizzle-orm-next/node-postgres/migrator").migrate(db, { migrationsFolder }).finally(() => client.end());
  await postrider("relay", "--dry-run", "--database", url, "--schema", "postrider", "--broker", "stdout:");
});

test.each(["prisma", "drizzle"])("a folder whose SQL files %s would not apply is refused", async (tool) => {
  const directory = folderWith("app/first/ops.json", "[]");
  await expect(add(tool, directory, marked)).rejects.toThrow("postrider migrate up");
  expect(readdirSync(directory)).toEqual(["app"]);
});

// The command "prisma migrate" downloads its engine. This is the same engine, built as WebAssembly.
async function prismaEngine(url: string, schema: string) {
  const path = join(sdk, "node_modules/@prisma/schema-engine-wasm/schema_engine_bg");
  const glue = await import(`${path}.js`);
  const { Instance, Module } = (globalThis as any).WebAssembly; // eslint-disable-line @typescript-eslint/no-explicit-any
  const instance = new Instance(new Module(readFileSync(`${path}.wasm`)), { "./schema_engine_bg.js": glue });
  glue.__wbg_set_wasm(instance.exports);
  instance.exports.__wbindgen_start();
  const factory = new PrismaPg({ connectionString: url });
  const adapter = await factory.connect();
  factory.connect = async () => adapter;

  // The adapter does not know the type "char", which the engine reads from PostgreSQL's catalog.
  const pool = adapter.underlyingDriver();
  const [query, queryRaw] = [pool.query.bind(pool), adapter.queryRaw.bind(adapter)];
  let chars: number[] = [];
  pool.query = (async (...args: [string]) => {
    const result = await query(...args);
    chars = (result.fields ?? []).flatMap((field, i) => (field.dataTypeID === pg.types.builtins.CHAR ? [i] : []));
    for (const i of chars) result.fields[i]!.dataTypeID = pg.types.builtins.TEXT;
    return result;
  }) as typeof pool.query;
  adapter.queryRaw = async (statement) => {
    const result = await queryRaw(statement);
    for (const i of chars) result.columnTypes[i] = ColumnTypeEnum.Character;
    return result;
  };
  const options = { datamodels: [["schema.prisma", schema]] };
  return { pool, engine: await glue.SchemaEngine.new(options, () => {}, bindMigrationAwareSqlAdapterFactory(factory)) };
}

test("tableNames lists everything that postrider migrate up creates, also for a consumer and a hub", async () => {
  const url = await emptyDatabase("POSTGRES");
  for (const flags of [[], ["--consumer", "Billing"], ["--schema", "tenant_*"]]) await postrider("migrate", "up", "--database", url, ...flags);
  const pool = droppablePool(url);
  const { rows } = await pool.query("SELECT DISTINCT table_name FROM information_schema.tables WHERE table_schema IN ('public', 'postrider')");
  await pool.end();
  const listed = tableNames({}, { consumers: ["Billing"] }).filter((name) => !/^consume_.*_note$|_failure$|_first_delivery$/.test(name)); // A consumer has no hub, and only SQLite those tables.
  expect(rows.map((row) => row.table_name).sort()).toEqual(listed.sort());
});

test.each(vectors("consumers"))("tableNames has the tables of a consumer: $name", ({ consumer, prefix }) => {
  expect(new Set(tableNames({}, { consumers: [consumer] }))).toEqual(new Set([...tableNames(), ...tableNames({ prefix })]));
});

test.runIf(fullTier)("Prisma gets the migrations, and proposes to drop the tables only without tables.external", async () => {
  const directory = scratch();
  await addInTwoSteps("prisma", directory, "postgres");
  const content = readFileSync(join(sdk, "test/schema.prisma"), "utf8");
  const { pool, engine } = await prismaEngine(await emptyDatabase("POSTGRES"), content);
  // The WebAssembly engine applies a script through the driver adapter, which cuts it at every
  // semicolon, also inside functions. So the test applies the files itself.
  for (const folder of readdirSync(directory).sort()) await pool.query(readFileSync(join(directory, folder, "migration.sql"), "utf8"));

  const filters = { externalTables: tableNames().map((name) => `public.${name}`), externalEnums: [] };
  const schema = { files: [{ path: "schema.prisma", content }] };
  const unfiltered = await engine.schemaPush({ schema, force: false, filters: { externalTables: [], externalEnums: [] } });
  expect(unfiltered.warnings.join()).toMatch(/drop the `outbox_lane` table/);
  expect(await engine.schemaPush({ schema, force: false, filters })).toEqual({ executedSteps: 1, warnings: [], unexecutable: [] }); // creates "Order"
  await pool.end();
});

const dialects = { POSTGRES: ["postgres", "node-postgres"], MARIADB: ["mysql", "mysql2"], SQLITE: ["sqlite", "better-sqlite3"] } as const;

test.each(tiered([
  ["prisma", "POSTGRES", "first"], ["prisma", "POSTGRES", "second"], ["drizzle", "POSTGRES", "second"],
  ["drizzle", "MARIADB", "second"], ["drizzle", "SQLITE", "first"], ["drizzle", "SQLITE", "second"],
] as const, ([tool, , turn]) => tool === "prisma" && turn === "second"))("%s on %s takes turns with the command, and goes %s", async (tool, server, turn) => {
  const [dialect, flavor] = dialects[server];
  const directory = tool === "drizzle" ? drizzleProject(dialect) : scratch();
  const url = server === "SQLITE" ? `sqlite:${directory}/test.db` : await emptyDatabase(server);
  const client = { POSTGRES: () => new pg.Client(url), MARIADB: () => mysql.createPool(url), SQLITE: () => new Database(`${directory}/test.db`) }[server]();
  if (client instanceof pg.Client) await client.connect();
  onTestFinished(async () => void (await ("end" in client ? client.end() : client.close())));
  const command = (...args: string[]) => postrider(...args, "--database", url);
  async function migrate(printed: string) {
    const files = await add(tool, directory, printed);
    if (tool === "drizzle") return drizzleMigrate(flavor, client, directory);
    for (const file of files) await (client as pg.Client).query(readFileSync(file, "utf8"));
  }

  const printed = await postrider("migrate", "print", "--dialect", dialect);
  if (turn === "second") await command("migrate", "up");
  await migrate(printed.slice(0, printed.indexOf("-- file: 00005_"))); // the first release
  await command("write", "--topic", "t", "--payload", "survivor");
  await command("migrate", "up");
  await migrate(printed);
  expect(await command("relay", "--once", "--broker", "stdout:")).toContain("survivor");
});
