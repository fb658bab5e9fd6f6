package pgtext_test

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/db/postgres/pgtext"
)

func TestParseCause_NamesTheSettingAndNoSecret(t *testing.T) {
	const url = "postgres://app:hunter2@db/shop"
	for _, c := range []struct{ text, variable, want string }{
		{url, "PGSSLMODE=no-verify", "sslmode is invalid (use disable, allow, prefer, require, verify-ca or verify-full; the environment sets PGSSLMODE)"},
		{url, "PGPORT=x", "invalid port (the environment sets PGPORT)"},
		{url + "?sslmode=require&sslcert=ca.pem", "", "belongs in sslrootcert"},
		{url + "?sslmode=verify-ca&sslrootcert=missing.pem", "", `CA file: "missing.pem"`},
		{"host=db sslmode=verify-ca sslrootcert=missing.pem;password=hunter2", "", "CA file: the value"},
		{"connect_timeout=5;password=hunter2", "", "invalid connect_timeout"},
		{"target_session_attrs=any;password=hunter2", "", "unknown target_session_attrs value"},
		{"host=db hunter2 user=app", "", pgtext.ErrMalformed.Error()},
	} {
		t.Run(c.want, func(t *testing.T) {
			if name, value, ok := strings.Cut(c.variable, "="); ok {
				t.Setenv(name, value)
			}
			_, err := pgconn.ParseConfig(c.text)
			if got := pgtext.ParseCause(err).Error(); !strings.Contains(got, c.want) || strings.Contains(got, "hunter2") {
				t.Errorf("%v became %q", err, got)
			}
		})
	}
}
