// Package sqlcode has the table of error codes of PostgreSQL, and that of MySQL and MariaDB. Both
// map codes to the same kinds. It imports no driver.
package sqlcode

import (
	"cmp"
	"slices"
	"strings"
)

// Kind is what an error of a server means.
type Kind int

// The kinds of errors. The groups are ranges that the methods of [Kind] rely on.
const (
	None  Kind = iota // not an error of a server
	Other             // a code that the tables lack

	// Another transaction was in the way.
	LockTimeout
	Deadlock
	Serialization
	Conflict

	// The server cannot be used now.
	LoginRefused
	NoConnectionLeft
	LimitReached
	DiskFull
	NoResources
	Timeout
	Interrupted
	ServerFailure

	// The same, and its other sessions cannot be trusted either.
	ReadOnly
	Stopping
	Disconnected
	ProtocolViolation // also the refusals of PgBouncer
	IdleTimeout
	TransactionTimeout

	// The server works, and refuses the statement.
	LostStatement // a pooler has mixed up sessions
	Denied
	DatabaseDenied
	GlobalDenied
	NoDatabase
	NoSchema
	NoTable
	NoColumn
	NoFunction
	NoObject
	NoDefault
	Syntax
	WrongType
	Unsupported
	BadFunction
	Dependents
	CheckFailed
	TooLarge
	BadValue
	SeveralRows
	Raised
	StorageFailure
	Internal
)

// Of returns the kind of an error of either database.
func Of(err error) Kind { return cmp.Or(Postgres(err), MySQL(mysqlError(err))) }

// State returns the SQLSTATE of an error of either database, or "".
func State(err error) string {
	_, state := mysqlError(err)
	return cmp.Or(PostgresState(err), state)
}

// In reports whether k is one of the kinds.
func (k Kind) In(kinds ...Kind) bool { return slices.Contains(kinds, k) }

// Busy reports whether another transaction was in the way.
func (k Kind) Busy() bool { return LockTimeout <= k && k <= Conflict }

// Unavailable reports whether the server cannot be used now.
func (k Kind) Unavailable() bool { return LoginRefused <= k && k <= TransactionTimeout }

// Stale reports whether a pool should replace all its connections.
func (k Kind) Stale() bool { return ReadOnly <= k && k <= LostStatement }

// Trouble returns the category under which a relay reports the kind, or "", and a hint that suits
// both databases.
func (k Kind) Trouble() (category, hint string) { return troubles[k][0], troubles[k][1] }

// IsDelay reports whether a category says that a statement was only too slow, or had to wait for another session.
func IsDelay(category string) bool {
	return slices.ContainsFunc([]Kind{Timeout, LockTimeout, Deadlock}, func(k Kind) bool { return troubles[k][0] == category })
}

// RefusesConnection reports whether a server has answered, but has given no session.
func RefusesConnection(err error) bool {
	return Of(err).In(LoginRefused, NoConnectionLeft, NoDatabase, DatabaseDenied) || slices.Contains([]string{"08001", "08004", "57P03"}, State(err))
}

// NoSpaceHint says what to free. Deleting rows alone gives no space back.
const NoSpaceHint = "enlarge the database's disk or remove other files from it, and do the same for the disk of its log; then shrink the history, outbox_delivered, or follow docs/guides/disk-space.md if a backlog has filled it"

// LacksSpace reports whether a write has failed on a full disk. For an exceeded quota, or an error of
// a storage engine, the servers have only a general code and the system's text.
func LacksSpace(err error) bool {
	if State(err) == "" {
		return false
	}
	return Of(err) == DiskFull || strings.Contains(err.Error(), "No space left on device") || strings.Contains(err.Error(), "quota exceeded")
}

// ReadOnlyHint names both causes, because hosted servers become read-only on a full disk.
const ReadOnlyHint = "if the server is a standby, give the address of the primary; if it is the primary, check its disk, " +
	"and the setting default_transaction_read_only (PostgreSQL) or read_only (MySQL)"

const sessionEnded = "database: session ended or refused"

var troubles = map[Kind][2]string{
	LoginRefused:      {"database: login refused"},
	DatabaseDenied:    {"database: login refused", "grant the user rights in the database"},
	NoDatabase:        {"database: no such database", "check the name of the database in the URL"},
	NoConnectionLeft:  {"database: no connection left"},
	Stopping:          {"database: starting, stopping or failing over"},
	Disconnected:      {sessionEnded, "see the server's log for the reason"},
	ProtocolViolation: {sessionEnded, "if there is a pooler, see its log, and check that it reaches the server"},
	IdleTimeout:       {sessionEnded, "the server ended a transaction in which the relay was silent: check the network, and whether the relay was paused"},
	Denied:            {"database: missing right", `run "postrider grants"`},
	NoTable:           {"database: missing table", `run "postrider migrate up"`},
	NoSchema:          {"database: missing schema", `run "postrider migrate up"`},
	NoColumn:          {"database: missing column", `run "postrider migrate up"`},
	LockTimeout:       {"database: locked"},
	Deadlock:          {"database: deadlock"},
	Timeout:           {"database: no answer in time"},
	ReadOnly:          {"database: read-only", ReadOnlyHint},
	DiskFull:          {"database: no space left", NoSpaceHint},
}
