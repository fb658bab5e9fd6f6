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
import * as forKysely from "postrider/kysely";
import * as forMysql2 from "postrider/mysql2";
import * as forPg from "postrider/pg";
import * as forPostgres from "postrider/postgres";
import * as forPrisma from "postrider/prisma";
import { postrider, scratch, setting } from "./world.js";

const load = createRequire(import.meta.url);

/* eslint-disable @typescript-eslint/no-explicit-any -- types.ts checks the drivers' types */
export interface Driver {
  library: any;
  /** The pool, which is not a transaction. */
  pool: any;
  transaction<T>(run: (tx: any) => Promise<T>): Promise<T>;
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

const withDrizzle = (flavor: string, under: (url: string) => Driver) => (url: string): Driver => {
  const { pool: client, close } = under(url);
  const pool = load(`drizzle-orm/${flavor}`).drizzle({ client });
  return { library: forDrizzle, pool, transaction: (run) => pool.transaction(run), query: (on, sql) => on.execute(sql), close };
};

const withKysely = (dialect: (url: string) => KyselyConfig["dialect"]) => (url: string): Driver => {
  const pool = new Kysely({ dialect: dialect(url) });
  const query: Driver["query"] = (on, sql) => on.executeQuery(CompiledQuery.raw(sql));
  return { library: forKysely, pool, transaction: (run) => pool.transaction().execute(run), query, close: () => pool.destroy() };
};

const withPrisma = (provider: string, adapter: (url: string) => unknown) => (url: string): Driver => {
  const pool = new (load(`prisma-client-${provider}`).PrismaClient)({ adapter: adapter(url) });
  const query: Driver["query"] = (on, sql) => (sql.startsWith("SELECT") ? on.$queryRawUnsafe(sql) : on.$executeRawUnsafe(sql));
  const transaction: Driver["transaction"] = (run) => pool.$transaction(run, { maxWait: 300_000, timeout: 300_000 });
  return { library: forPrisma, pool, transaction, query, close: () => pool.$disconnect() };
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
  ["Drizzle and postgres.js", "POSTGRES", withDrizzle("postgres-js", withPostgres(postgres))],
  ["Drizzle and mysql2", "MARIADB", withDrizzle("mysql2", withMysql2(mysql))],
  ["Kysely", "POSTGRES", withKysely((url) => new PostgresDialect({ pool: new pg.Pool({ connectionString: url }) }))],
  ["Kysely", "MARIADB", withKysely((url) => new MysqlDialect({ pool: load("mysql2").createPool(url) }))],
  ["Kysely", "SQLITE", withKysely((path) => new SqliteDialect({ database: new Database(path) }))],
  ["Prisma", "POSTGRES", withPrisma("postgresql", (url) => new PrismaPg({ connectionString: url }))],
  ["Prisma", "MARIADB", withPrisma("mysql", (url) => new PrismaMariaDb(`${url}?connectTimeout=60000&acquireTimeout=120000`))],
  ["Prisma", "SQLITE", withPrisma("sqlite", (url) => new PrismaBetterSqlite3({ url }))],
] as const).map(([name, server, open]) => ({ name, server, dialect: dialects[server]!, open: () => open(database(server)) }));
