package postgres

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/test/testenv"
)

func TestErrors_SayWhatIsWrongAndWhatToDo(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	outbox := s.names.Expand("postgres", "{{outbox}}")
	fetch := func(store *Store) error { _, err := fetchAll(t.Context(), store); return err }
	open := func(store *Store) error { _, err := store.Open(t.Context()); return err }
	host := s.relay[strings.LastIndex(s.relay, "@")+1 : strings.LastIndex(s.relay, "/")]
	for _, c := range []struct {
		what, hint    string
		before, after string // SQL
		try           func(*Store) error
		change        func(*Config)
	}{
		{
			what: "database: missing right", hint: "grants", try: fetch,
			before: "REVOKE SELECT ON " + outbox + " FROM " + identifier(s.relayRole), after: "GRANT SELECT ON " + outbox + " TO " + identifier(s.relayRole),
		},
		{
			what: "database: missing table", hint: "migrate up", try: fetch,
			before: "ALTER TABLE " + outbox + " RENAME TO away", after: "ALTER TABLE " + strings.Replace(outbox, "outbox", "away", 1) + " RENAME TO outbox",
		},
		{what: "database: login refused", hint: "password", try: open, change: func(c *Config) { c.URL = strings.Replace(c.URL, "@", "x@", 1) }},
		{what: "database: no such database", hint: "name", try: open, change: func(c *Config) { c.URL = strings.Replace(c.URL, host+"/", host+"/none_", 1) }},
		{what: "database unreachable", hint: "address", try: open, change: func(c *Config) { c.URL = strings.Replace(c.URL, host, testenv.UnusedAddr(t), 1) }},
	} {
		var store *Store
		if c.change != nil {
			store = s.store(t, c.change)
		} else {
			store = s.open(t)
			s.pg.Exec(t, s.admin, c.before)
		}
		if err := c.try(store); errclass.TroubleOf(err) != c.what || !strings.Contains(errclass.HintOf(err), c.hint) {
			t.Errorf("%q, hint %q for %v, want %q", errclass.TroubleOf(err), errclass.HintOf(err), err, c.what)
		}
		if c.after != "" {
			s.pg.Exec(t, s.admin, c.after)
		}
	}

	store := s.store(t, func(c *Config) { c.StatementTimeout = time.Second })
	eventually(t, "opened within that time", func() bool { return open(store) == nil })
	tx, err := s.DB.BeginTx(t.Context(), nil)
	must(t, err)
	defer tx.Rollback()
	if _, err := tx.Exec("LOCK TABLE " + outbox + " IN ACCESS EXCLUSIVE MODE"); err != nil {
		t.Fatal(err)
	}
	if err := fetch(store); errclass.TroubleOf(err) != "database: no answer in time" || !strings.Contains(errclass.HintOf(err), "pg_locks") {
		t.Errorf("%q, hint %q for %v", errclass.TroubleOf(err), errclass.HintOf(err), err)
	}
	if what := errclass.TroubleOf(wrap("fetch", context.DeadlineExceeded)); what != "database: no answer in time" {
		t.Error(what)
	}
}

func TestBlamesHistory_NotForAnEndedSession(t *testing.T) {
	for state, want := range map[string]bool{"25P03": false, "25P04": false, "57P01": false, "42501": true} {
		if got := blamesHistory(&pgconn.PgError{Code: state}); got != want {
			t.Errorf("%s: %t, want %t", state, got, want)
		}
	}
}
