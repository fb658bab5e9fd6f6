package pgtext

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/text/input"
)

// ErrMalformed is the result of [ParseCause] for a string whose syntax is wrong.
var ErrMalformed = errors.New("not a valid PostgreSQL connection string")

// variables are the settings that pgx can refuse, by a word of its message, with the environment
// variables that also set them.
var variables = [...][2]string{
	{"sslmode", "PGSSLMODE"},
	{"sslcert", "PGSSLCERT"},
	{"sslkey", "PGSSLKEY"},
	{"sslpassword", "PGSSLPASSWORD"},
	{"CA", "PGSSLROOTCERT"},
	{"port", "PGPORT"},
	{"connect_timeout", "PGCONNECT_TIMEOUT"},
	{"target_session_attrs", "PGTARGETSESSIONATTRS"},
	{"channel_binding", "PGCHANNELBINDING"},
	{"service", "PGSERVICE"},
	{"service", "PGSERVICEFILE"},
}

// ParseCause replaces the error of pgx's ParseConfig, which quotes the connection string. It keeps
// the reason and leaves out the refused value, because a misplaced password can be a part of it.
func ParseCause(err error) error {
	refusal, ok := errors.AsType[*pgconn.ParseConfigError](err)
	if !ok {
		return ErrMalformed
	}
	blank := *refusal
	blank.ConnString = ""
	reason, ok := strings.CutPrefix(blank.Error(), "cannot parse ``: ")
	if !ok || strings.HasPrefix(reason, "failed to parse as") {
		return ErrMalformed
	}
	reason, _, _ = strings.Cut(reason, " (")
	reason, _, _ = strings.Cut(reason, ": ")
	if cause := refusal.Unwrap(); cause != nil && strings.HasSuffix(reason, "TLS") {
		reason += ": " + tlsCause(cause)
	}
	var hints []string
	if strings.Contains(reason, "sslmode") {
		hints = append(hints, "use disable, allow, prefer, require, verify-ca or verify-full")
	}
	if strings.Contains(reason, `"sslcert" and "sslkey"`) {
		hints = append(hints, "an authority's certificate belongs in sslrootcert")
	}
	for _, v := range variables {
		if strings.Contains(reason, v[0]) && os.Getenv(v[1]) != "" {
			hints = append(hints, "the environment sets "+v[1])
		}
	}
	if hints != nil {
		reason += " (" + strings.Join(hints, "; ") + ")"
	}
	return errors.New("not a valid PostgreSQL setting: " + reason)
}

// tlsCause withholds the name of a file if it may have swallowed other parameters.
func tlsCause(err error) string {
	if file, ok := errors.AsType[*fs.PathError](err); ok {
		what, _, _ := strings.Cut(err.Error(), ": ")
		return fmt.Sprintf("%s: %s: %v", what, input.Quote(file.Path), file.Err)
	}
	return err.Error()
}
