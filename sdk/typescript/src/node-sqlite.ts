// The SQLite driver of Node.js is synchronous like better-sqlite3, so the two share their classes.
export { Inbox, type NodeTransaction as Transaction, Outbox } from "./better-sqlite3.js";
