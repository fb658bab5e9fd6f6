package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/sql/pgtext"
	"github.com/postrider/postrider/relay"
)

// errNotOpen is returned by every method but New, Open and Close while the store
// is not open.
var errNotOpen = errors.New("store not open")

// errNotPrimary is returned when the server answers but cannot be written to:
// a standby, or a primary that was demoted. Its connections are discarded and
// the name is resolved again at the next try.
var errNotPrimary = errors.New("server is read-only or in recovery")

// SQLSTATEs that decide what is done next.
const (
	stateReadOnly         = "25006" // read_only_sql_transaction
	stateDuplicatePS      = "42P05" // a pooler mixed up sessions
	stateLimitExceeded    = "54000" // such as an index entry that is too large
	stateNoPS             = "26000"
	stateForbidden        = "42501" // insufficient_privilege
	stateLockNotAvailable = "55P03" // lock_timeout has passed
)

func sqlState(err error) string {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pg.Code
	}
	return ""
}

// isStale reports whether the pool's connections must not be trusted any more.
func isStale(err error) bool {
	if err == nil {
		return false
	}
	if errors.Is(err, errNotPrimary) || isOutdatedPlan(err) {
		return true
	}
	switch state := sqlState(err); state {
	case stateReadOnly, stateDuplicatePS, stateNoPS:
		return true
	case "25P03", "25P04": // a transaction's timeout has ended the session
		return true
	default:
		// 57P01 to 57P05: shut down, crashed, starting, database dropped, idle.
		return strings.HasPrefix(state, "57P") || strings.HasPrefix(state, "08")
	}
}

// wrap says what the store was doing, without credentials, and what to do next.
func wrap(what string, err error) error {
	if err == nil {
		return nil
	}
	return explain(fmt.Errorf("%s: %w", what, redact(err)))
}

// troubles are what people meet, by SQLSTATE or its class. None of them is final
// for a relay that runs: a password may be rotated before it arrives here, a
// database restored, a right granted.
var troubles = map[string]struct{ what, hint string }{
	"28":    {"database unreachable: login refused", "check the user and the password, and pg_hba.conf"},
	"3D000": {"database unreachable: no such database", "check the name of the database in the URL"},
	"53300": {"database unreachable: no connection left", "raise max_connections, or put a pooler in front"},
	"57P":   {"database unreachable: starting, stopping or failing over", ""},
	"08":    {"database unreachable", ""},
	"42501": {"database: missing right", `run "postrider grants"`},
	"42P01": {"database: missing table", `run "postrider migrate up"`},
	"3F000": {"database: missing schema", `run "postrider migrate up"`},
	"42703": {"database: missing column", `run "postrider migrate up"`},
	"55P03": {"database: locked", "see pg_locks for who holds a lock on the tables of the outbox"},
	"57014": {"database: no answer in time", "see pg_stat_activity for what is slow, and pg_locks for locks on the outbox"},
	"25P03": {"database unreachable: connection silent", "the server ended a transaction in which the relay was silent: check the network, and whether the relay was paused"},
	"25006": {"database: read-only", "give the address of the primary"},
	"53100": {"database: no space left", "free disk space, or shorten the retention"},
}

// explain attaches to an error what it means and what to do, unless it says so
// already.
func explain(err error) error {
	what, hint := "", ""
	state := sqlState(err)
	for n := len(state); n >= 2 && what == ""; n-- {
		t := troubles[state[:n]]
		what, hint = t.what, t.hint
	}
	_, connecting := errors.AsType[*pgconn.ConnectError](err)
	switch {
	case what != "":
	case errors.Is(err, errNotPrimary):
		what, hint = troubles[stateReadOnly].what, troubles[stateReadOnly].hint
	case state != "":
		what = "database: statement refused"
	case connecting && pgtext.RefusedTLS(err):
		what, hint = "database unreachable", "the URL demands TLS and the server offers none: turn on TLS in the server, or lower sslmode"
	case connecting:
		what, hint = "database unreachable", "check that the server runs, and the address in the URL"
	case isTimeout(err):
		what, hint = troubles["57014"].what, troubles["57014"].hint
	case errors.Is(err, errResult):
		what = "database: unexpected answer"
	default:
		return err
	}
	if hint != "" && relay.HintOf(err) == "" {
		err = relay.Hint(err, hint)
	}
	return relay.Trouble(err, what)
}

// passwords finds them in what a server or a library may quote. The libraries
// redact their own; this is for what they pass on.
var passwords = regexp.MustCompile(`(?i)(://[^:/@\s]*:)[^@/\s]*(@)|(\bpassword\s*=\s*)(?:'[^']*'|[^\s'&]+)`)

// redacted is an error whose text holds no password. The chain stays, so that
// its causes can still be asked for.
type redacted struct {
	err  error
	text string
}

func (r *redacted) Error() string { return r.text }
func (r *redacted) Unwrap() error { return r.err }

func redact(err error) error {
	if err == nil {
		return nil
	}
	// A parse error quotes the string it could not parse, and a broken string may
	// hold its password where no pattern finds it: nothing of it is repeated.
	if _, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		return errors.New("not a PostgreSQL connection string")
	}
	err = pgtext.RealCause(err)
	text := err.Error()
	clean := passwords.ReplaceAllString(text, "${1}${3}xxxxx${2}")
	if clean == text {
		return err
	}
	return &redacted{err, clean}
}

func milliseconds(d time.Duration) string {
	return strconv.FormatInt(max(d.Milliseconds(), 1), 10)
}

// isTimeout reports whether a deadline ended the call.
func isTimeout(err error) bool { return errors.Is(err, context.DeadlineExceeded) }
