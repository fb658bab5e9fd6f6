// Chooses the error for an argument that an entry point cannot use. Only of a client that we
// recognize do we know that it is no transaction. Any other may well be one, of a newer version.
import { NoTransactionError, UnsupportedClientError } from "./errors.js";
import { hasMethod } from "./session.js";

// Each method identifies a library. Those that run on top of a driver come first.
const entryPoints = Object.entries({
  withTransaction: "mongodb", isCompleted: "knex", afterCommit: "sequelize", getTransactionContext: "mikro-orm", withRepository: "typeorm",
  commitTransaction: "typeorm", $executeRawUnsafe: "prisma", selectFrom: "kysely", selectDistinct: "drizzle",
  escapeIdentifier: "pg", unprepare: "mysql2", pragma: "better-sqlite3",
});

const plainSql = "INSERT INTO outbox (topic, key, payload) VALUES ('orders', '17', '{}')";
export const plainSqlHint = `any other client can write an event in its transaction with "${plainSql}", on MySQL with \`key\` in backticks`;

/** `recognized` says that `tx` belongs to the entry point's own library, and `hint` what to pass instead. */
export function refusalOf(tx: unknown, recognized: boolean, hint: string): NoTransactionError {
  if (recognized || tx == null) return new NoTransactionError(hint);
  const entry = entryPoints.find(([method]) => hasMethod(tx, method))?.[1];
  if (entry) return new UnsupportedClientError(`for this library's transactions, import Outbox and Inbox from postrider/${entry}`);
  return new UnsupportedClientError(`${hint}; ${plainSqlHint}`);
}
