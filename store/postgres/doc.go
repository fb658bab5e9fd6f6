// Package postgres is the relay's store for PostgreSQL 14 and later. It reads the outbox,
// moves delivered events into the history, keeps the relays' leases, listens for wake-up
// notifications and runs background maintenance. It also works through PgBouncer in
// transaction mode. [Store] serves one outbox. [Schemas] serves the outboxes of all
// schemas that match a pattern.
//
// # How it talks to the server
//
// Each method is one transaction, sent as one pipeline in one round trip: BEGIN, one
// SELECT of set_config(…, true), the statements, and COMMIT. A pooler may give the next
// method a different server session, so the store relies on no session state there.
// Parameters and results are binary, so no result depends on the session's time zone,
// date style or search_path.
//
// On a connection that goes to the server itself, statements are prepared once, the settings
// of a fetch are made once, and [Store.Attend] holds a session-level advisory lock. Those
// settings are planner options and timeouts. [Schemas] makes them in each transaction.
//
// The store does not retry, sleep or log; the relay does. Only [Store.Migrate] creates or
// alters tables.
package postgres
