package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/postgres/pgtext"
)

// errNotOpen is returned by every method but New, Open and Close while the store
// is not open.
var errNotOpen = errors.New("store not open")

// errNotPrimary is returned when the server answers but cannot be written to:
// a standby, or a primary that was demoted. Its connections are discarded and
// the name is resolved again at the next try.
var errNotPrimary = errors.New("server is read-only or in recovery")

// notWritable is errNotPrimary with its cause.
func notWritable(standby bool) error {
	if standby {
		return errclass.Hint(fmt.Errorf("%w: it is a standby", errNotPrimary), "give the address of the primary")
	}
	return errclass.Hint(fmt.Errorf("%w: it is a primary with default_transaction_read_only = on", errNotPrimary),
		"a hosted primary may set that when its disk is full, so check the disk; then turn it off for the server, the database and the role")
}

// isStale reports whether the pool's connections must not be trusted any more.
func isStale(err error) bool {
	return errors.Is(err, errNotPrimary) || isOutdatedPlan(err) || sqlcode.Postgres(err).Stale()
}

// wrap says what the store was doing, without credentials, and what to do next.
func wrap(what string, err error) error {
	if err == nil {
		return nil
	}
	return explain(fmt.Errorf("%s: %w", what, redact(err)))
}

// hints complete those of [sqlcode.Kind.Trouble].
var hints = map[sqlcode.Kind]string{
	sqlcode.LoginRefused:     "check the user and the password, and pg_hba.conf",
	sqlcode.NoConnectionLeft: "raise max_connections, or put a pooler in front",
	sqlcode.LockTimeout:      "see pg_locks for who holds a lock on the tables of the outbox",
	sqlcode.Timeout:          "see pg_stat_activity for what is slow, and pg_locks for locks on the outbox",
}

func describeKind(kind sqlcode.Kind) (what, hint string) {
	what, hint = kind.Trouble()
	return cmp.Or(what, "database: statement refused"), cmp.Or(hint, hints[kind])
}

// explain attaches to an error what it means and what to do, unless it says so
// already.
func explain(err error) error {
	var what, hint string
	_, connecting := errors.AsType[*pgconn.ConnectError](err)
	switch kind := sqlcode.Postgres(err); {
	case kind != sqlcode.None:
		what, hint = describeKind(kind)
	case errors.Is(err, errNotPrimary):
		what, hint = describeKind(sqlcode.ReadOnly)
	case connecting && pgtext.RefusedTLS(err):
		what, hint = "database unreachable", "the URL demands TLS and the server offers none: turn on TLS in the server, or lower sslmode"
	case connecting:
		what, hint = "database unreachable", "check that the server runs, and the address in the URL"
	case isTimeout(err):
		what, hint = describeKind(sqlcode.Timeout)
	case errors.Is(err, errResult):
		what = "database: unexpected answer"
	default:
		return err
	}
	if hint != "" && errclass.HintOf(err) == "" {
		err = errclass.Hint(err, hint)
	}
	return errclass.Trouble(err, what)
}

// passwords finds them in what a server or a library may quote. The libraries
// redact their own; this is for what they pass on.
var passwords = regexp.MustCompile(`(?i)(://[^:/@\s]*:)[^@/\s]*(@)|(\bpassword\s*=\s*)(?:'[^']*'|[^\s'&]+)`)

// redact returns err with a text that holds no password.
func redact(err error) error {
	if err == nil {
		return nil
	}
	// A parse error quotes the string it could not parse, and a broken string may
	// hold its password where no pattern finds it: nothing of it is repeated.
	if _, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		return pgtext.ParseCause(err)
	}
	err = pgtext.RealCause(err)
	text := err.Error()
	clean := passwords.ReplaceAllString(text, "${1}${3}xxxxx${2}")
	if clean == text {
		return err
	}
	return errclass.Reword(err, clean)
}

func milliseconds(d time.Duration) string {
	return strconv.FormatInt(max(d.Milliseconds(), 1), 10)
}

// isTimeout reports whether a deadline ended the call.
func isTimeout(err error) bool { return errors.Is(err, context.DeadlineExceeded) }
