//go:build unix

package migrate_test

import (
	"database/sql"
	"fmt"
	"testing"

	driver "github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/cmd/postrider/internal/migrate"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/mysql"
)

func TestHealthView_OutlastsItsLoginOnMariaDB(t *testing.T) {
	rotateLogins(t, testenv.MariaDB(t), "SET DEFAULT ROLE %s FOR %s")
}

func TestHealthView_OutlastsItsLoginOnMySQL(t *testing.T) {
	tier.Full(t)
	rotateLogins(t, testenv.MySQL(t), "SET DEFAULT ROLE %s TO %s; GRANT SUPER /*!80200 , SET_ANY_DEFINER */ ON *.* TO %[2]s")
}

func rotateLogins(t *testing.T, server *testenv.MySQLServer, activateRole string) {
	url := server.Database(t)
	connect := func(url string) *sql.DB {
		cfg, err := mysql.ParseURL(url)
		testutil.Must(t, err)
		cfg.MultiStatements = true
		connector, err := driver.NewConnector(cfg)
		testutil.Must(t, err)
		db := sql.OpenDB(connector)
		t.Cleanup(func() { db.Close() })
		return db
	}
	admin := connect(url)
	exec := func(format string, args ...any) {
		t.Helper()
		testutil.Must(t, second(admin.ExecContext(t.Context(), fmt.Sprintf(format, args...))))
	}
	migrate := func(user string, changes bool) {
		t.Helper()
		ran, err := migrate.New(connect(testenv.As(t, url, user)), outbox.MySQL, outbox.Names{}, outbox.MigrationOptions{}).Up(t.Context())
		if err != nil || len(ran) > 0 != changes {
			t.Fatalf("ran %v, %v", ran, err)
		}
	}
	first, next, late, member, monitor := server.User(t), server.User(t), server.User(t), server.User(t), server.User(t)
	readable := func(when string, want bool) {
		t.Helper()
		if _, err := connect(testenv.As(t, url, monitor)).ExecContext(t.Context(), "SELECT * FROM outbox_health"); (err == nil) != want {
			t.Fatalf("%s: %v", when, err)
		}
	}
	role := member + "_role"
	exec("CREATE ROLE %s; GRANT ALL ON * TO %[1]s, %s, %s, %s; GRANT %[1]s TO %[5]s", role, first, next, late, member)
	defer exec("DROP ROLE %s", role)
	exec(activateRole, role, member)
	migrate(first, true)
	migrate(first, false)
	exec("GRANT SELECT ON outbox_health TO %s", monitor)

	migrate(next, true)
	exec("DROP USER %s", first)
	readable("after a takeover", true)

	exec("DROP USER %s", next)
	readable("without its definer", false)
	migrate(late, true)
	readable("after a repair", true)

	migrate(member, true)
	migrate(member, false)
	exec("DROP USER %s, %s", late, member)
	readable("as a role", true)
}
