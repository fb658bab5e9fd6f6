package adopted

import (
	"database/sql"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/relay"
	mystore "github.com/postrider/postrider/store/mysql"
)

func TestOpen_RefusesAPoolThatReadsUncommittedRows(t *testing.T) {
	t.Parallel()
	d := newMariaDB(t)
	d.create(t, "events", suiteMySQL, "SELECT, UPDATE")
	cfg, err := mystore.ParseURL(d.url)
	must(t, err)
	cfg.Params = map[string]string{"tx_isolation": "'READ-UNCOMMITTED'"}
	d.connect = func(t testing.TB) *sql.DB {
		db, err := sql.Open("mysql", cfg.FormatDSN())
		must(t, err)
		return db
	}
	_, err = d.store(t, Config{Table: "events", Mapping: suiteMapping}).Open(t.Context())
	if !relay.IsMisconfigured(err) || !strings.Contains(err.Error(), "READ UNCOMMITTED") {
		t.Errorf("got %v", err)
	}
}

func TestOpen_RefusesAPoolThatCannotReadBytes(t *testing.T) {
	t.Parallel()
	d := newPostgres(t).schema(t)
	d.create(t, "events", suitePostgres, "SELECT, UPDATE")
	d.exec(t, "ALTER ROLE "+d.role+" SET bytea_output = escape")
	if _, err := d.store(t, Config{Table: "events", Mapping: suiteMapping}).Open(t.Context()); err != nil {
		t.Errorf("with a pool like the command's: %v", err)
	}
	d.connect = func(t testing.TB) *sql.DB {
		db, err := sql.Open("pgx", d.url+"&default_query_exec_mode=exec")
		must(t, err)
		return db
	}
	_, err := d.store(t, Config{Table: "events", Mapping: suiteMapping}).Open(t.Context())
	if !relay.IsMisconfigured(err) || !strings.Contains(err.Error(), "bytea_output") {
		t.Errorf("with a plain pgx pool: %v", err)
	}
}

func TestOpen_ReportsATableWithoutTransactions(t *testing.T) {
	t.Parallel()
	d := newMariaDB(t)
	d.create(t, "events", strings.Replace(suiteMySQL, "InnoDB", "MyISAM", 1), "SELECT, UPDATE")
	server, err := d.store(t, Config{Table: "events", Mapping: suiteMapping}).Open(t.Context())
	if err != nil || !slices.ContainsFunc(server.Findings, func(f relay.Finding) bool { return strings.Contains(f.Problem, "engine MyISAM") }) {
		t.Errorf("findings %+v, %v", server.Findings, err)
	}
}
