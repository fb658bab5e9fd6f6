// One description for each way to use an asynchronous driver. The tests and the benchmark share them.
import { createRequire } from "node:module";
import { join } from "node:path";
import { PrismaBetterSqlite3 } from "@prisma/adapter-better-sqlite3";
import { PrismaMariaDb } from "@prisma/adapter-mariadb";
import { PrismaPg } from "@prisma/adapter-pg";
import Database from "better-sqlite3";
import { CompiledQuery, Kysely, type KyselyConfig, MysqlDialect, PostgresDialect, SqliteDialect } from "kysely";
import mysql from "mysql2/promise";
import pg from "pg";
import postgres from "postgres";
import type { Dialect } from "postrider";
import * as forDrizzle from "postrider/drizzle";
import * as forKnex from "postrider/knex";
import * as forKysely from "postrider/kysely";
import * as forMikroOrm from "postrider/mikro-orm";
import * as forMysql2 from "postrider/mysql2";
import * as forPg from "postrider/pg";
import * as forPostgres from "postrider/postgres";
import * as forPrisma from "postrider/prisma";
import * as forSequelize from "postrider/sequelize";
import * as forTypeOrm from "postrider/typeorm";
import { postrider, scratch, setting } from "./world.js";

const load = createRequire(import.meta.url);

/* eslint-disable @typescript-eslint/no-explicit-any -- types.ts checks the drivers' types */
export interface Driver {
  library: any;
  /** The pool, which is not a transaction. */
  pool: any;
  transaction<T>(run: (tx: any) => Promise<T>): Promise<T>;
  nested?(tx: any, run: (tx: any) => Promise<unknown>): Promise<unknown>;
  query(on: any, sql: string): Promise<any>;
  close(): unknown;
}

const urls = new Map<string, string>();

/** Returns the URL or the path of a database that has Postrider's tables. */
export function database(server: string): string {
  if (!urls.has(server)) {
    const url = server === "SQLITE" ? join(scratch(), "test.db") : setting(server);
    postrider("migrate", "up", "--database", server === "SQLITE" ? `sqlite:${url}` : url);
    urls.set(server, url);
  }
  return urls.get(server)!;
}

function manual(connect: () => Promise<any>): Driver["transaction"] {
  return async (run) => {
    const connection = await connect();
    try {
      await connection.query("BEGIN");
      const result = await run(connection);
      await connection.query("COMMIT");
      return result;
    } catch (error) {
      await connection.query("ROLLBACK");
      throw error;
    } finally {
      connection.release();
    }
  };
}

const withPg = (module: typeof pg) => (url: string): Driver => {
  const pool = new module.Pool({ connectionString: url });
  return { library: forPg, pool, transaction: manual(() => pool.connect()), query: (on, sql) => on.query(sql), close: () => pool.end() };
};

const withPostgres = (module: typeof postgres, options = {}) => (url: string): Driver => {
  const pool = module(url, options);
  return { library: forPostgres, pool, transaction: (run) => pool.begin(run) as any, query: (on, sql) => on.unsafe(sql), close: () => pool.end() };
};

const withMysql2 = (module: typeof mysql, options = {}) => (url: string): Driver => {
  const pool = module.createPool({ uri: url, ...options });
  return { library: forMysql2, pool, transaction: manual(() => pool.getConnection()), query: (on, sql) => on.query(sql), close: () => pool.end() };
};

const withDrizzle = (flavor: string, under: (url: string) => Driver, module = "drizzle-orm") => (url: string): Driver => {
  const { pool: client, close } = under(url);
  const pool = load(`${module}/${flavor}`).drizzle({ client });
  return { library: forDrizzle, pool, transaction: (run) => pool.transaction(run), query: (on, sql) => on.execute(sql), close };
};

const withKysely = (dialect: (url: string) => KyselyConfig["dialect"]) => (url: string): Driver => {
  const pool = new Kysely({ dialect: dialect(url) });
  const query: Driver["query"] = (on, sql) => on.executeQuery(CompiledQuery.raw(sql));
  return { library: forKysely, pool, transaction: (run) => pool.transaction().execute(run), query, close: () => pool.destroy() };
};

// MikroORM 7 uses Kysely in this way.
const withControlledKysely = (url: string): Driver => {
  const base = withKysely(() => new PostgresDialect({ pool: new pg.Pool({ connectionString: url }) }))(url);
  async function control(begin: any, run: (tx: any) => Promise<any>, keep: string, undo: string) {
    const tx = await begin.execute();
    try {
      const result = await run(tx);
      await tx[keep]("nested").execute();
      return result;
    } catch (error) {
      await tx[undo]("nested").execute();
      throw error;
    }
  }
  return {
    ...base,
    transaction: (run) => control(base.pool.startTransaction(), run, "commit", "rollback"),
    nested: (tx, run) => control(tx.savepoint("nested"), run, "releaseSavepoint", "rollbackToSavepoint"),
  };
};

const withPrisma = (provider: string, adapter: (url: string) => unknown) => (url: string): Driver => {
  const pool = new (load(`prisma-client-${provider}`).PrismaClient)({ adapter: adapter(url) });
  const query: Driver["query"] = (on, sql) => (sql.startsWith("SELECT") ? on.$queryRawUnsafe(sql) : on.$executeRawUnsafe(sql));
  const transaction: Driver["transaction"] = (run) => pool.$transaction(run, { maxWait: 300_000, timeout: 300_000 });
  return { library: forPrisma, pool, transaction, nested: (tx, run) => tx.$transaction(run), query, close: () => pool.$disconnect() };
};

const withPrisma8 = async (url: string): Promise<Driver> => {
  const pool = (await import("./prisma8-client.js")).connect(url);
  // Prisma 8 needs the type of each column, so a row travels as one text.
  const query: Driver["query"] = async (on, sql) => {
    if (!sql.startsWith("SELECT")) return on.execute(on.raw.sql([sql]).affectedCount().build());
    const plan = on.raw.sql([`SELECT row_to_json(r)::text AS json FROM (${sql}) r`]).returnsRow({ json: "pg/text@1" }).build();
    const revive = (column: string, value: any) => (column === "payload" && value ? Buffer.from(value.slice(2), "hex") : value);
    return (await on.query(plan)).map(({ json }: any) => JSON.parse(json, revive));
  };
  return { library: forPrisma, pool, transaction: (run) => pool.transaction(run, { timeout: 300_000 }), nested, query, close: () => pool.close() };
};

const nested = (on: any, run: unknown) => on.transaction(run);

const withKnex = (client: string) => (url: string): Driver => {
  const pool = load("knex")({ client, connection: client === "better-sqlite3" ? { filename: url } : url, useNullAsDefault: true });
  return { library: forKnex, pool, transaction: (run) => pool.transaction(run), nested, query: async (on, sql) => on.raw(sql), close: () => pool.destroy() };
};

const withTypeOrm = (type: string) => async (url: string): Promise<Driver> => {
  const sqlite = type === "better-sqlite3";
  const source = await new (load("typeorm").DataSource)({ type, [sqlite ? "database" : "url"]: url }).initialize();
  // TypeORM has one connection to SQLite, and leaves it to the application to take turns.
  let last: Promise<any> = Promise.resolve();
  const transaction: Driver["transaction"] = (run) => (sqlite ? (last = last.catch(() => {}).then(() => source.transaction(run))) : source.transaction(run));
  return { library: forTypeOrm, pool: source.manager, transaction, nested, query: (on, sql) => on.query(sql), close: () => source.destroy() };
};

const withSequelize = (url: string): Driver => {
  const pool = new (load("sequelize").Sequelize)(url, { logging: false });
  return {
    library: forSequelize, pool, transaction: (run) => pool.transaction(run), nested: (transaction, run) => pool.transaction({ transaction }, run),
    query: (on, sql) => pool.query(sql, { transaction: on === pool ? null : on }), close: () => pool.close(),
  };
};

const withMikroOrm = (flavor: string) => async (clientUrl: string): Promise<Driver> => {
  const orm = await load(`@mikro-orm/${flavor}`).MikroORM.init({ clientUrl, discovery: { warnWhenNoEntities: false } });
  return {
    library: forMikroOrm, pool: orm.em.fork(), transaction: (run) => orm.em.fork().transactional(run), nested: (em, run) => em.transactional(run),
    query: (on, sql) => on.execute(sql), close: () => orm.close(),
  };
};

const dialects: Record<string, Dialect> = { POSTGRES: "postgres", MARIADB: "mysql", MYSQL: "mysql", SQLITE: "sqlite" };

export const drivers = ([
  ["pg", "POSTGRES", withPg(pg)],
  ["pg 8.11", "POSTGRES", withPg(load("pg-old"))],
  ["postgres.js", "POSTGRES", withPostgres(postgres)],
  ["postgres.js 3", "POSTGRES", withPostgres(load("postgres-old"))],
  ["mysql2", "MARIADB", withMysql2(mysql)],
  ["mysql2", "MYSQL", withMysql2(mysql)],
  ["mysql2 3.11 in latin1", "MARIADB", withMysql2(load("mysql2-old/promise"), { charset: "latin1" })],
  ["Drizzle and pg", "POSTGRES", withDrizzle("node-postgres", withPg(pg))],
  ["Drizzle 1.0 and pg", "POSTGRES", withDrizzle("node-postgres", withPg(pg), "drizzle-orm-next")],
  ["Drizzle and postgres.js", "POSTGRES", withDrizzle("postgres-js", withPostgres(postgres))],
  ["Drizzle and mysql2", "MARIADB", withDrizzle("mysql2", withMysql2(mysql))],
  ["Kysely", "POSTGRES", withKysely((url) => new PostgresDialect({ pool: new pg.Pool({ connectionString: url }) }))],
  ["Kysely", "MARIADB", withKysely((url) => new MysqlDialect({ pool: load("mysql2").createPool(url) }))],
  ["Kysely", "SQLITE", withKysely((path) => new SqliteDialect({ database: new Database(path) }))],
  ["controlled Kysely", "POSTGRES", withControlledKysely],
  ["Prisma", "POSTGRES", withPrisma("postgresql", (url) => new PrismaPg({ connectionString: url }))],
  ["Prisma", "MARIADB", withPrisma("mysql", (url) => new PrismaMariaDb(url.includes("?") ? url : `${url}?connectTimeout=60000&acquireTimeout=120000`))],
  ["Prisma", "SQLITE", withPrisma("sqlite", (url) => new PrismaBetterSqlite3({ url }))],
  ["Prisma 8", "POSTGRES", withPrisma8],
  ["Knex", "POSTGRES", withKnex("pg")],
  ["Knex", "MARIADB", withKnex("mysql2")],
  ["Knex", "SQLITE", withKnex("better-sqlite3")],
  ["TypeORM", "POSTGRES", withTypeOrm("postgres")],
  ["TypeORM", "MARIADB", withTypeOrm("mariadb")],
  ["TypeORM", "SQLITE", withTypeOrm("better-sqlite3")],
  ["Sequelize", "POSTGRES", withSequelize],
  ["Sequelize", "MARIADB", withSequelize],
  ["MikroORM", "POSTGRES", withMikroOrm("postgresql")],
  ["MikroORM", "MARIADB", withMikroOrm("mysql")],
] as const).map(([name, server, open]) => ({ name, server, dialect: dialects[server]!, open: (url = database(server)) => open(url) }));
