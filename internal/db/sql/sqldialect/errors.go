package sqldialect

import (
	"errors"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/sqlcode"
)

// Class is what an error says about a database.
type Class int

// The classes of errors.
const (
	Refused     Class = iota // the database works, and refuses this statement
	Busy                     // another transaction was in the way, so a retry can succeed
	Unavailable              // the database, or another server, cannot be reached or used now
)

// Classify sorts an error of any driver. An unknown error counts as Refused, so that nothing is
// retried forever only because its error is unusual.
func (d *Dialect) Classify(err error) Class {
	if class, known := d.classifyAnswer(err); known {
		return class
	}
	// A driver uses files, URLs and streams only to reach its database, so their errors are no refusal.
	if isEOF(err) || wraps[net.Error](err) || showsOutage(err) {
		return Unavailable
	}
	return Refused
}

// ClassifyHandler is Classify for an error of the application's code, which also reads files and
// decodes payloads. A missing file or an early end of some input is no outage there.
func (d *Dialect) ClassifyHandler(err error) Class {
	if sqlcode.RefusesConnection(err) { // a missing database may be one tenant's, and is about to be restored
		return Unavailable
	}
	if class, known := d.classifyAnswer(err); known {
		return class
	}
	if showsOutage(err) {
		return Unavailable
	}
	return Refused
}

func (d *Dialect) classifyAnswer(err error) (class Class, known bool) {
	if kind := sqlcode.Postgres(err); kind != sqlcode.None {
		return classOf(kind), true
	}
	if d.classify == nil {
		return Refused, false
	}
	return d.classify(err)
}

// IsInvalidRow reports whether a row has failed a check of its table, or does not fit into an index.
func IsInvalidRow(err error) bool {
	if err == nil {
		return false
	}
	return sqlcode.Of(err).In(sqlcode.CheckFailed, sqlcode.TooLarge) ||
		strings.Contains(err.Error(), "CHECK constraint failed") // SQLite
}

// IsMissing reports whether a statement has named a table or a column that does not exist.
func IsMissing(err error) bool {
	return sqlcode.Of(err).In(sqlcode.NoTable, sqlcode.NoColumn) || err != nil && missingOnSQLite.MatchString(err.Error())
}

var missingOnSQLite = regexp.MustCompile(`no such (table|column)`)

// wrapsText reports whether err, or an error that it wraps, has exactly this text.
func wrapsText(err error, text string) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return wrapsText(err, text) })
	}
	return err != nil && (err.Error() == text || wrapsText(errors.Unwrap(err), text))
}

// SQLState returns the SQLSTATE of an error of pgx or lib/pq, or "".
func SQLState(err error) string { return sqlcode.PostgresState(err) }

func classOf(kind sqlcode.Kind) Class {
	switch {
	case kind.Busy():
		return Busy
	case kind.Unavailable():
		return Unavailable
	}
	return Refused
}

func isKind(kinds ...sqlcode.Kind) func(error) bool {
	return func(err error) bool { return sqlcode.Of(err).In(kinds...) }
}
