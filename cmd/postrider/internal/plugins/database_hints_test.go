package plugins

import (
	"fmt"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
)

// A full disk can make a server refuse a command's connection, or become read-only.
func TestHint_PointsToTheDiskOfAServerThatRefusesACommand(t *testing.T) {
	t.Parallel()
	noSpace := []string{"docs/guides/disk-space.md", "leave the relays running"}
	readOnly := []string{"if the server is a standby", "check its disk"}
	for name, c := range map[string]struct {
		hint func(string, error) string
		err  error
		want []string
	}{
		"PostgreSQL, full":      {postgresHint, &pgconn.PgError{Severity: "FATAL", Code: "53100", Message: "could not write init file"}, noSpace},
		"PostgreSQL, read-only": {postgresHint, &pgconn.PgError{Code: "25006"}, readOnly},
		"MySQL, full":           {mysqlHint, &mysql.MySQLError{Number: 1114}, noSpace},
		"MySQL, read-only":      {mysqlHint, &mysql.MySQLError{Number: 1290, Message: "running with the --read-only option"}, readOnly},
	} {
		hint := c.hint("", fmt.Errorf("connect: %w", c.err))
		for _, want := range c.want {
			if !strings.Contains(hint, want) {
				t.Errorf("%s: the hint %q lacks %q", name, hint, want)
			}
		}
	}
}
