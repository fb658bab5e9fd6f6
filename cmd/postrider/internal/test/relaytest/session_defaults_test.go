package relaytest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// adoptEvents writes a configuration that relays the table ev, and returns its flag.
func adoptEvents(t *testing.T, url string) string {
	t.Helper()
	text := fmt.Sprintf(`databases: [{url: %q, table: ev, prefix: postrider,
  columns: {id: id, topic: topic, payload: payload, sent: {column: published_at, as: time}}}]`, url)
	file := clitest.PutFile(t, t.TempDir(), "postrider.yaml", text)
	return "--config=" + file
}

// Migrations, commands, the store, an adopted table and the SQL inbox each have connections
// of their own.
func TestMySQL_ServerWideSessionDefaultsDoNotMatter(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, start := range map[string]func(testing.TB, testenv.MySQLConfig) *testenv.MySQLServer{
		"MariaDB": testenv.StartMariaDB, "MySQL": testenv.StartMySQL,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			my := start(t, testenv.MySQLConfig{})
			d := clitest.Database{URL: my.Database(t), MySQL: my}
			admin := d.Connect(t)
			admin.SetMaxOpenConns(1)
			run := func(statement string) {
				t.Helper()
				if _, err := admin.ExecContext(t.Context(), statement); err != nil {
					t.Fatalf("%s: %v", statement, err)
				}
			}
			run("CREATE TABLE ev (id bigint AUTO_INCREMENT PRIMARY KEY, topic text, payload text, published_at datetime(6))")
			for _, setting := range []string{
				"autocommit = 0", "sql_safe_updates = 1", "completion_type = 1", "sql_select_limit = 1", "max_join_size = 1", "sql_auto_is_null = 1",
			} {
				run("SET GLOBAL " + setting)
			}
			defer run("SET GLOBAL sql_select_limit = DEFAULT, GLOBAL autocommit = 1")

			inbox := "--broker=sql+" + d.URL + map[bool]string{true: "&", false: "?"}[strings.Contains(d.URL, "?")] + "record_only=true&consumer=c"
			for table, source := range map[string]string{"outbox": "--database=" + d.URL, "ev": adoptEvents(t, d.URL)} {
				clitest.Must(t, nil, "migrate", "up", source)
				clitest.Must(t, nil, "migrate", "status", source)
				run("INSERT INTO " + table + " (topic, payload) VALUES ('t', '{}'), ('t', '{}'), ('u', '{}')")
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				if r := clitest.ProgramUntil(ctx, t, "", nil, "relay", "--once", source, inbox); r.Code != clitest.ExitFine || ctx.Err() != nil {
					t.Errorf("relay of table %s: exit %d\n%s", table, r.Code, r.Shown())
				}
				cancel()
				clitest.Contains(t, clitest.Must(t, nil, "status", source), "pending 0")
			}
			if got := clitest.ValueOf(t, admin, "SELECT count(*) FROM inbox"); got != "6" {
				t.Errorf("%s of 6 events arrived", got)
			}
		})
	}
}
