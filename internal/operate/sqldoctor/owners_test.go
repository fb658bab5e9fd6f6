//go:build unix

package sqldoctor_test

import (
	"testing"

	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/test/testenv"
)

func TestOwners_MySQLNamesTheDefinerOfTheView(t *testing.T) {
	t.Parallel()
	for _, server := range []*testenv.MySQLServer{testenv.MariaDB(t), testenv.MySQL(t)} {
		p, login := onMySQL(t, server), server.User(t)
		p.exec("GRANT SELECT ON * TO "+login, "CREATE OR REPLACE DEFINER = "+login+" VIEW outbox_health AS SELECT topic FROM outbox")
		p.finds("view", doctor.Note, login, "before you drop")
		p.exec("DROP USER " + login)
		p.finds("view", doctor.Action, login, "cannot be read", "migrate up")
	}
}

func TestOwners_PostgresFindsObjectsThatStayedWithAnOldLogin(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	login := pg.Role(t, "")
	p := onPostgres(t, pg)
	p.exec("ALTER VIEW outbox_health OWNER TO "+login, "ALTER FUNCTION outbox_ring OWNER TO "+login)
	p.finds("rights", doctor.Action, "outbox_health", login)
	p.finds("rights", doctor.Action, "outbox_ring", "REASSIGN OWNED BY "+login)
	p.exec("REASSIGN OWNED BY " + login + " TO CURRENT_USER")
	p.passes("rights")
}
