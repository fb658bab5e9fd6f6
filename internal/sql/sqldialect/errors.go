package sqldialect

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/sql/sqlcode"
)

// Class is what an error says about a database.
type Class int

// The classes of errors.
const (
	Refused     Class = iota // the database works, and refuses this statement
	Busy                     // another transaction was in the way, so a retry can succeed
	Unavailable              // the database, or another server, cannot be reached or used now
)

// Classify sorts an error of any driver, or of code that calls one. An unknown error counts as
// Refused, so that nothing is retried forever only because its error is unusual.
func (d *Dialect) Classify(err error) Class {
	if kind := sqlcode.Postgres(err); kind != sqlcode.None {
		return classOf(kind)
	}
	if d.classify != nil {
		if class, known := d.classify(err); known {
			return class
		}
	}
	for _, known := range []error{
		driver.ErrBadConn, sql.ErrConnDone, io.EOF, io.ErrUnexpectedEOF, net.ErrClosed,
		context.DeadlineExceeded, context.Canceled, os.ErrDeadlineExceeded,
	} {
		if errors.Is(err, known) {
			return Unavailable
		}
	}
	if _, ok := errors.AsType[net.Error](err); ok {
		return Unavailable
	}
	if wrapsText(err, "conn closed") { // pgconn.ErrConnClosed; this package imports no driver
		return Unavailable
	}
	if safe, ok := errors.AsType[interface { // pgx sent nothing, because the connection was closed
		error
		SafeToRetry() bool
	}](err); ok && safe.SafeToRetry() && safe.Error() != "conn busy" { // the caller left a query open
		return Unavailable
	}
	return Refused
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
