// The INSERT statements of each dialect. They have no RETURNING, so a writer needs only the
// INSERT privilege.
import { contentTypeJson, type Row } from "./event.js";
import type { Dialect, Tables } from "./names.js";
import type { Argument, Statement } from "./session.js";

export interface Insert extends Statement {
  /** How many rows the statement must insert. */
  rows: number;
}

// PostgreSQL's casts go through text, or postgres.js would encode JSON and times a second time.
const columns = [
  ["event_id", "uuid"], ["topic", "text"], ["key", "text"], ["type", "text"], ["payload", "bytea"],
  ["content_type", "text"], ["headers", "text::jsonb"], ["schema_version", "integer"],
  ["subject_version", "text::bigint"], ["available_at", "text::timestamptz"],
] as const;
const payloadColumn = 4;

// Most events need only the first five columns, and each further one costs time in the server.
const narrow = 5;
const isNarrow = (row: Row) =>
  row.contentType === contentTypeJson && !row.headers && !row.schemaVersion && !row.subjectVersion && !row.availableAt;

// SQLite allows 32,766 parameters. MariaDB allows 16 MiB, and drivers may send bytes in hex.
const maxRows = 3000;
const maxBytes = 6 << 20;

/** Returns a function that makes the statements for at least one row. */
export function inserter(tables: Tables): (rows: Row[]) => Insert[] {
  const forNarrow = inserterOf(tables, narrow);
  const forWide = inserterOf(tables, columns.length);
  return (rows) => (rows.every(isNarrow) ? forNarrow(rows) : forWide(rows));
}

function inserterOf({ dialect, outbox }: Tables, width: number): (rows: Row[]) => Insert[] {
  const used = columns.slice(0, width);
  const head = `INSERT INTO ${outbox} (${used.map(([name]) => (dialect === "mysql" ? `\`${name}\`` : name)).join(", ")})`;
  const tuple = `(${used.map((column, i) => placeholder(dialect, column, i + 1)).join(", ")})`;
  const one = `${head} VALUES ${tuple}`;
  const arrays = used.map(([, type], i) => `$${i + 1}::text::${i === payloadColumn ? "integer" : type.replace("text::", "")}[]`);
  const picks = used.map((_, i) => (i === payloadColumn ? `pg_catalog.substr($${width + 2}::bytea, e.start, e.c${i})` : `e.c${i}`));
  const unnest = `${head} SELECT ${picks.join(", ")} FROM unnest(${arrays.join(", ")}, $${width + 1}::text::integer[])` +
    ` AS e (${used.map((_, i) => `c${i}`).join(", ")}, start)`;

  return (rows) => {
    if (rows.length === 1) return [{ sql: one, args: valuesOf(dialect, rows[0] as Row, width), rows: 1 }];
    const values = rows.map((row) => valuesOf(dialect, row, width));
    if (dialect === "postgres") return [{ sql: unnest, args: arraysOf(values, width), rows: rows.length }];
    return cut(values).map((part) => ({ sql: one + `, ${tuple}`.repeat(part.rows - 1), ...part }));
  };
}

function placeholder(dialect: Dialect, [name, type]: (typeof columns)[number], position: number): string {
  if (dialect === "postgres") return type === "text" || type === "bytea" ? `$${position}` : `$${position}::${type}`;
  // Without the cast, MySQL may read the bytes for a TEXT column in the connection's character set.
  return dialect === "mysql" && (name === "type" || name === "content_type") ? "CAST(? AS BINARY)" : "?";
}

function valuesOf(dialect: Dialect, row: Row, width: number): Argument[] {
  const values: Argument[] = [row.id, exact(dialect, row.topic), exact(dialect, row.key), row.type && exact(dialect, row.type), row.payload];
  if (width === narrow) return values;
  let headers = row.headers && JSON.stringify(row.headers);
  if (dialect === "mysql") {
    // A JSON column refuses bytes, so ASCII escapes keep the text apart from the character set.
    headers &&= headers.replace(/[\x80-\uffff]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
  }
  values.push(exact(dialect, row.contentType), headers, row.schemaVersion, row.subjectVersion, row.availableAt && timeOf(dialect, row.availableAt));
  return values;
}

/** Sends text beyond ASCII to MySQL as bytes, which the connection's character set cannot alter. */
export function exact(dialect: Dialect, text: string): string | Buffer {
  return dialect === "mysql" && /[\x80-\uffff]/.test(text) ? Buffer.from(text) : text;
}

function timeOf(dialect: Dialect, time: Date): string | number {
  if (dialect === "sqlite") return time.getTime();
  return dialect === "mysql" ? time.toISOString().slice(0, -1).replace("T", " ") : time.toISOString();
}

// PostgreSQL takes any number of rows as one array for each column. The payloads travel
// unescaped in one parameter, from which the statement cuts each row's part.
function arraysOf(values: Argument[][], width: number): Argument[] {
  const arrays: string[] = [];
  for (let i = 0; i < width; i++) arrays.push(`{${values.map((row) => elementOf(row[i] ?? null)).join(",")}}`);
  const payloads = values.map((row) => (row[payloadColumn] as Buffer | null) ?? noBytes);
  let end = 1; // substr counts from 1
  const starts = payloads.map(({ length }) => (end += length) - length);
  return [...arrays, `{${starts.join(",")}}`, Buffer.concat(payloads)];
}

const noBytes = Buffer.alloc(0);

// Text is always quoted, so that it cannot be read as NULL. A payload is represented by its length.
function elementOf(value: Argument): string | number {
  if (typeof value === "string") return `"${value.includes('"') || value.includes("\\") ? value.replace(/["\\]/g, "\\$&") : value}"`;
  return typeof value === "number" ? value : (value?.length ?? "NULL");
}

function cut(values: Argument[][]): { args: Argument[]; rows: number }[] {
  const parts = [];
  let part = { args: [] as Argument[], rows: 0 };
  let bytes = 0;
  for (const row of values) {
    let size = 0;
    for (const value of row) size += typeof value === "number" ? 16 : (value?.length ?? 4);
    if (part.rows === maxRows || (part.rows > 0 && bytes + size > maxBytes)) {
      parts.push(part);
      part = { args: [], rows: 0 };
      bytes = 0;
    }
    part.args.push(...row);
    part.rows++;
    bytes += size;
  }
  return [...parts, part];
}
