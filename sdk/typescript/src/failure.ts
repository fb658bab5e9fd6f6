// Tells an outage from a failure of one event, so that an outage makes no dead letters. No driver is imported.
// Only a conflict and a connection that was never made are certain. The relay checks any other outage.
// The tests compare the codes with sdk/vectors/errors.json, as those of the other languages do.
import { NeverRetryError, RetryLaterError } from "./errors.js";

const codes = [
  /^E(CONN(REFUSED|RESET|ABORTED)|TIMEDOUT|PIPE|NOTFOUND|AI_AGAIN|ADDRNOTAVAIL|(HOST|NET)(UNREACH|DOWN))$/,
  /^UND_ERR_(SOCKET|CONNECT_TIMEOUT)$/, // fetch
  // PostgreSQL: no connection, login or resources, a shutdown, a timeout, a standby, or a conflict.
  /^((08|28|53|57|58)\w{3}|3D000|25006|25P0[34]|4000[13]|40P01|55P03)$/,
  /^(CONNECTION_(CLOSED|ENDED|DESTROYED)|CONNECT_TIMEOUT)$/, // postgres.js
  /^PROTOCOL_(CONNECTION_LOST|SEQUENCE_TIMEOUT)$/, // mysql2
  /^SQLITE_(BUSY|LOCKED|READONLY|IOERR|FULL|CANTOPEN)/,
  /^P(100[0-38]|101[017]|2024|2034|2037)$/, // Prisma
  /^(DatabaseNotReachable|ConnectionClosed|SocketTimeout|TooManyConnections|TlsConnectionError)$/, // Prisma's adapters
  /^sql_connection$/, // Prisma 8
];

const mysqlNumbers = new Set([
  1040, 1044, 1045, 1049, 1129, 1203, 1226, // no connection or no login
  1047, 1053, 1152, 1158, 1159, 1160, 1161, 1927, 4031, // a lost connection
  1021, 1041, 1114, 1290, 1792, 1836, // no resources, or a replica
  1020, 1205, 1213, 3058, 3101, // a conflict
  1317, 1969, 3024, // a kill or a timeout
  45009, 45012, 45013, 45026, 45028, // the same in MariaDB's connector
]);

const names = /^(KnexTimeout|SequelizeConnection\w*|Mongo(ose)?ServerSelection|Mongo(Network\w*|PoolCleared|WaitQueueTimeout|OperationTimeout|WriteConcern))Error$/;
const mongoCodes = new Set<unknown>([
  6, 7, 18, 89, 9001, // no connection or no login
  91, 133, 134, 189, 10107, 11600, 11602, 13435, 13436, // no primary, also of a shard
  50, 64, 262, 290, 11601, // a timeout or a kill
  319, 14031, // a database that moves to another shard, or a full disk
]);
const mongoLabels = ["TransientTransactionError", "UnknownTransactionCommitResult", "RetryableWriteError"];

// These failures have no code of their own.
const messages = [
  /^(Connection terminated|timeout exceeded when trying to connect|timeout expired|Query read timeout|Client .* is not queryable)/, // pg
  /^(Can't add new command when connection is in closed state|No connections available|Queue limit reached)/, // mysql2
  /^Transaction API error: Unable to start a transaction in the given time/, // Prisma
  /^(Operation `[^`]*`|Connection operation) buffering timed out/, // Mongoose
  /^(Connection is closed|Reached the max retries per request|Stream isn't writeable)/, // ioredis
];

// node:sqlite has numbers for BUSY, LOCKED, READONLY, IOERR, FULL and CANTOPEN, in the low byte of errcode.
const sqliteNumbers = new Set([5, 6, 8, 10, 13, 14]);

type Fields = Record<string, unknown>;

function isOutage(error: Fields): boolean {
  if (error.code === "ERR_SQLITE_ERROR") return sqliteNumbers.has(Number(error.errcode) & 0xff);
  const matches = (patterns: RegExp[], ...values: unknown[]) =>
    values.some((value) => typeof value === "string" && patterns.some((pattern) => pattern.test(value)));
  const message = String(error.message).split(" - ").at(-1); // Knex puts the statement first.
  return matches(codes, error.code, error.errorCode, error.originalCode, error.kind) ||
    matches([names], error.name) || matches(messages, message) ||
    mysqlNumbers.has(Number(error.errno ?? error.originalCode)) || error.syscall === "connect" ||
    ("errmsg" in error && mongoCodes.has(error.code)) || // Other libraries use these numbers too.
    [error.errorLabels].flat().some((label) => mongoLabels.includes(label as string));
}

const sqlTimeouts = new Set(["57014", "25P03", "25P04", "1969", "3024"]);
const mongoTimeout = 50;
const driverTimeouts = /(^| - )(Query (read|inactivity) timeout|Defined query timeout of )/; // pg, mysql2 and Knex

/** The database or the event may be too slow. The relay decides that by what other events do. */
export class StatementTimeoutError extends RetryLaterError {}

function isTimeout(error: Fields): boolean {
  if ("errmsg" in error) return error.code === mongoTimeout;
  return [error.code, error.originalCode, error.errno].some((code) => sqlTimeouts.has(String(code))) || driverTimeouts.test(String(error.message));
}

const certainCodes = [
  /^E(CONNREFUSED|NOTFOUND|AI_AGAIN|ADDRNOTAVAIL|(HOST|NET)(UNREACH|DOWN))$/,
  /^(0800[14]|28...|3D000|53300|57P03|4000[13]|40P01|55P03)$/,
  /^(1040|1044|1045|1049|1129|1203|1020|1205|1213|3058|3101|45012|45028)$/,
  /^((UND_ERR_)?CONNECT_TIMEOUT|SQLITE_(BUSY|LOCKED).*|P(100[0-3]|1010|2024|2034|2037)|DatabaseNotReachable|TooManyConnections)$/,
  /^(Mongo(ose)?ServerSelection|MongoWaitQueueTimeout|SequelizeConnectionAcquireTimeout)Error$/,
];
const certainMongoCodes = new Set<unknown>([18, 24, 112, 251]);
const certainMessages = /^(timeout exceeded when trying to connect|Knex: Timeout acquiring|Reached the max retries per request)|database is locked$/;

/** Reports whether an error is a conflict, or says that no connection was made. */
function isCertain(error: Fields): boolean {
  if ("errmsg" in error) return certainMongoCodes.has(error.code);
  const values = [error.code, error.errorCode, error.originalCode, error.kind, error.errno, error.name].map(String);
  return error.syscall === "connect" || certainMessages.test(String(error.message)) ||
    values.some((value) => certainCodes.some((pattern) => pattern.test(value)));
}

/** A server may be down, or the event may cause the error. The relay decides that by what other events do. */
export class GuessedOutageError extends RetryLaterError {}

/** Returns an error and all that it wraps, outermost first. */
function causesOf(error: unknown): Fields[] {
  const chain = new Set([error]); // The loop also visits what it adds, and nothing twice.
  const causes: Fields[] = [];
  for (const each of chain) {
    if (typeof each !== "object" || each === null) continue;
    causes.push(each as Fields);
    // Each ORM keeps the driver's error under another name.
    const { cause, errors, original, driverError, meta, driverAdapterError } = each as Fields;
    for (const inner of [cause, errors, original, driverError, meta, driverAdapterError].flat()) chain.add(inner);
  }
  return causes;
}

/** Returns what an error or its causes say about a retry, or undefined for an ordinary failure. */
export function verdictOf(error: unknown): RetryLaterError | NeverRetryError | undefined {
  const causes = causesOf(error);
  for (const each of causes) {
    if (each instanceof RetryLaterError || each instanceof NeverRetryError) return each;
    if (!isOutage(each)) continue;
    if (isTimeout(each)) return new StatementTimeoutError();
    return causes.some(isCertain) ? new RetryLaterError() : new GuessedOutageError();
  }
  return undefined;
}

/** Returns a guess for a client's own deadline or SMTP's 421. */
export function lookalikeOf(error: unknown): GuessedOutageError | undefined {
  const looksLikeOutage = ({ name, code, responseCode }: Fields) =>
    name === "TimeoutError" || /^UND_ERR_(HEADERS|BODY)_TIMEOUT$/.test(String(code)) || responseCode === 421;
  return causesOf(error).some(looksLikeOutage) ? new GuessedOutageError() : undefined;
}
