package mysql

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
)

var (
	errNotOpen  = errors.New("store is not open")
	errResult   = errors.New("unexpected answer of the server")
	errReadOnly = errors.New("server is read-only")
)

// isStale reports whether the pool's connections must not be trusted any more: the
// server is no longer the primary, or goes away.
func isStale(err error) bool {
	return errors.Is(err, errReadOnly) || errors.Is(err, driver.ErrBadConn) || errors.Is(err, mysql.ErrInvalidConn) || mysqlserver.Kind(err).Stale()
}

// hints complete those of [sqlcode.Kind.Trouble].
var hints = map[sqlcode.Kind]string{
	sqlcode.LoginRefused:     "check the user and the password, and allow the user to come from this host",
	sqlcode.NoConnectionLeft: "raise max_connections or max_user_connections",
	sqlcode.LockTimeout:      "look for a transaction that stays open, or for an ALTER TABLE, on the tables of the outbox",
	sqlcode.Timeout:          "look for what is slow with SHOW PROCESSLIST",
}

// wrap says what the store was doing, what the error means and what to do next. An
// error behind which a time-out hides is kept with it: "no answer in time" alone
// sends people to the network while the server says that it is read-only.
func wrap(what string, err error) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("%s: %w", what, plain(err))
	kind := mysqlserver.Kind(err)
	_, connecting := errors.AsType[net.Error](err)
	switch {
	case kind != sqlcode.None:
	case errors.Is(err, errReadOnly):
		kind = sqlcode.ReadOnly
	case errors.Is(err, context.DeadlineExceeded):
		kind = sqlcode.Timeout
	case errors.Is(err, errResult):
		return errclass.Trouble(err, "database: unexpected answer")
	case connecting, errors.Is(err, driver.ErrBadConn), errors.Is(err, mysql.ErrInvalidConn):
		return explain(err, "database unreachable", "check that the server runs, and the address in the URL")
	default:
		return err
	}
	category, hint := kind.Trouble()
	return explain(err, cmp.Or(category, "database: statement refused"), cmp.Or(hint, hints[kind]))
}

// explain attaches a category to an error, and a hint unless it has one.
func explain(err error, category, hint string) error {
	if hint != "" && errclass.HintOf(err) == "" {
		err = errclass.Hint(err, hint)
	}
	return errclass.Trouble(err, category)
}

// plain removes quoted values, which may be parts of a payload, from the server's message.
// The errors that have a category quote only tables, users and hosts.
func plain(err error) error {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	if category, _ := mysqlserver.Kind(err).Trouble(); !ok || category != "" {
		return err
	}
	return errclass.Reword(err, fmt.Sprintf("error %d (%s) of the server: %s", e.Number, e.SQLState[:], mysqlserver.Message(e)))
}
