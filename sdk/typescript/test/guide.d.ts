// What the snippets of docs/guides/typescript.md take for granted.
declare const pool: import("pg").Pool;
declare const client: import("pg").PoolClient;
declare const sql: import("postgres").Sql;
declare const prisma: import("prisma-client-postgresql").PrismaClient;
declare const db: import("drizzle-orm/node-postgres").NodePgDatabase;
declare const kysely: import("kysely").Kysely<object>;
declare const connection: import("mysql2/promise").PoolConnection;
declare const sqlite: import("better-sqlite3").Database;
declare const kafka: import("kafkajs").Consumer;
declare const nats: import("@nats-io/nats-core").Msg;
declare const rabbit: import("amqplib").ConsumeMessage;
declare const request: import("node:http").IncomingMessage;
declare const secret: string;
declare const event: import("postrider").OutboxEvent;
declare function placeOrder(tx: import("pg").PoolClient, id: number): Promise<void>;
