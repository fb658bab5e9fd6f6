package sqldialect

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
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
	if state := SQLState(err); state != "" {
		return classOfState(state)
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
	number, _ := MySQLError(err)
	return slices.Contains([]string{"23514", "54000"}, SQLState(err)) || // check_violation, program_limit_exceeded
		number == "3819" || number == "4025" || // MySQL, MariaDB
		strings.Contains(err.Error(), "CHECK constraint failed") // SQLite
}

// wrapsText reports whether err, or an error that it wraps, has exactly this text.
func wrapsText(err error, text string) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return wrapsText(err, text) })
	}
	return err != nil && (err.Error() == text || wrapsText(errors.Unwrap(err), text))
}

// SQLState returns the SQLSTATE of an error of pgx or lib/pq, or "".
func SQLState(err error) string {
	var coded interface{ SQLState() string }
	if errors.As(err, &coded) {
		return coded.SQLState()
	}
	return ""
}

func classOfState(code string) Class {
	switch {
	case strings.HasPrefix(code, "40"), code == "55P03": // deadlock, serialization, lock_timeout
		return Busy
	case strings.HasPrefix(code, "08"), strings.HasPrefix(code, "28"), // connection, login
		strings.HasPrefix(code, "53"), strings.HasPrefix(code, "57"), strings.HasPrefix(code, "58"), // resources, operator, system
		code == "25P03", code == "25P04", // the server ended the session: idle in a transaction, transaction_timeout
		code == "25006": // a standby, until it is promoted
		return Unavailable
	}
	return Refused
}
