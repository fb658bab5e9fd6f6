// Package endtoend has tests only: of a writer, a relay and a consumer together, on real
// servers. A bank books transfers in PostgreSQL, and a consumer mirrors its balances in
// another database.
package endtoend
