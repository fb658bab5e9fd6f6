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
// method a different server session, so the store relies on no session state. It uses no
// SET, no session-level advisory lock and no LISTEN on a pooled connection, and it does
// not depend on named prepared statements. The fetch is planned at each call, because a
// good plan depends on the length of its exclusion list. Parameters and results are
// binary, so no result depends on the session's time zone, date style or search_path.
//
// The one exception is [Store.Attend]. It holds a session-level advisory lock, but only on a
// connection that goes to the server itself.
//
// The store does not retry, sleep or log; the relay does. Only [Store.Migrate] creates or
// alters tables.
package postgres
