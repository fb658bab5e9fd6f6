#!/usr/bin/env node
// The command postrider-migrations. It adds the migrations that "postrider migrate print" writes
// to a Prisma or Drizzle project, and skips those that the project already has.
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { text } from "node:stream/consumers";

const usage = "usage: postrider migrate print --dialect DIALECT | postrider-migrations prisma|drizzle DIRECTORY";
const ownMigrator = 'create the tables with "postrider migrate up"';

interface Migration {
  name: string;
  statements: string[];
}

// These comments hide from other parsers the guard that skips an applied migration.
const hiding = /^-- Only goose [^]*?ENVSUB OFF\r?\n|^-- \*\/\r?\n/gm;

// In goose's format, a semicolon at a line's end closes a statement, except between two marks.
function parse(printed: string): Migration[] {
  const files = printed.split(/^-- file: /m).slice(1);
  if (files.length === 0 || !files.every((file) => /^\w+\.sql\s/.test(file) && file.includes("-- +goose Up"))) {
    throw new Error(`the input is not in the format goose\n${usage}`);
  }
  return files.map((file) => {
    const [name = "", ...lines] = file.replace(/^-- \+goose Down[^]*/m, "").replace(hiding, "").split(/\r?\n/);
    // Without its marker, the Down section would drop the tables, or the input was cut off. Only numbered files have one.
    if (/^\d/.test(name) && !/^-- \+goose Down\r?$/m.test(file)) {
      throw new Error(`migration ${name}: the line "-- +goose Down" is missing (hint: pass the whole output of "postrider migrate print")`);
    }
    // The printed SQL expects its schema to exist. Only PostgreSQL's has SET LOCAL.
    const schema = /^0*1_[^]*?\nSET LOCAL [^]*?\nCREATE TABLE ("(?:[^"]|"")+")\./.exec(file)?.[1];
    const statements = schema && schema !== '"public"' ? [`CREATE SCHEMA IF NOT EXISTS ${schema};`] : [];
    let statement = "";
    let marked = false;
    for (const line of lines) {
      if (line.startsWith("-- +goose")) marked = line.includes("StatementBegin");
      else statement += `${line}\n`;
      if (line.startsWith("-- +goose StatementEnd") || (!marked && /;\s*$/.test(line.replace(/--.*/, "")))) {
        statements.push(statement.trim());
        statement = "";
      }
    }
    if (marked) throw new Error(`migration ${name}: the line "-- +goose StatementEnd" is missing`);
    return { name: `postrider_${name.replace(/\.sql$/, "")}`, statements };
  });
}

function save(path: string, sql: string): void {
  writeFileSync(path, `${sql}\n`, { flag: "wx" });
  console.log(path);
}

/** Gives each migration a folder of its own, as Prisma 7 and Drizzle 1.0 do. */
function addFolders(directory: string, migrations: Migration[], separator: string): void {
  const present = readdirSync(directory);
  const stamp = new Date().toISOString().replace(/\D/g, "").slice(0, 14);
  for (const { name, statements } of migrations) {
    if (present.some((folder) => folder.endsWith(name))) continue;
    mkdirSync(join(directory, `${stamp}_${name}`));
    save(join(directory, `${stamp}_${name}`, "migration.sql"), statements.join(separator));
  }
}

const breakpoint = "\n--> statement-breakpoint\n";

function addToDrizzle(directory: string, migrations: Migration[]): void {
  const path = join(directory, "meta", "_journal.json");
  if (existsSync(path)) return addToJournal(directory, path, migrations);
  // Only a first migration shows which version's layout the project has.
  const folders = existsSync(directory) ? readdirSync(directory) : [];
  if (!folders.some((folder) => existsSync(join(directory, folder, "migration.sql")))) {
    throw new Error(`${directory} has no migrations in the layout of Drizzle 0.45 or 1.0 (hint: in a new project, run "drizzle-kit generate" first, or else ${ownMigrator})`);
  }
  addFolders(directory, migrations, breakpoint);
}

function addToJournal(directory: string, path: string, migrations: Migration[]): void {
  const journal = JSON.parse(readFileSync(path, "utf8")) as {
    version: string;
    entries: { idx: number; version: string; when: number; tag: string; breakpoints: boolean }[];
  };
  for (const { name, statements } of migrations) {
    if (journal.entries.some(({ tag }) => tag.endsWith(name))) continue;
    const last = journal.entries.at(-1);
    const idx = (last?.idx ?? -1) + 1;
    const tag = `${String(idx).padStart(4, "0")}_${name}`;
    save(join(directory, `${tag}.sql`), statements.join(breakpoint));
    // Drizzle applies only the migrations that are later than the last one it applied.
    const when = Math.max(Date.now(), (last?.when ?? 0) + 1);
    journal.entries.push({ idx, version: last?.version ?? journal.version, when, tag, breakpoints: true });
    writeFileSync(path, JSON.stringify(journal, null, 2));
  }
}

function addToPrisma(directory: string, migrations: Migration[]): void {
  mkdirSync(directory, { recursive: true });
  if (readdirSync(directory, { recursive: true, encoding: "utf8" }).some((path) => basename(path) === "ops.json")) {
    throw new Error(`${directory} has migrations of Prisma 8, which does not apply SQL files (hint: ${ownMigrator})`);
  }
  addFolders(directory, migrations, "\n\n");
}

async function main([tool, directory, ...rest]: string[]): Promise<void> {
  if ((tool !== "prisma" && tool !== "drizzle") || !directory || rest.length > 0 || process.stdin.isTTY) throw new Error(usage);
  const migrations = parse(await text(process.stdin));
  if (tool === "drizzle") return addToDrizzle(directory, migrations);
  addToPrisma(directory, migrations);
}

main(process.argv.slice(2)).catch((error: Error) => {
  console.error(`postrider-migrations: ${error.message}`);
  process.exitCode = 1;
});
