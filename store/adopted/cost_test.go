package adopted

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/costtest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/xslices"
)

func TestCost_PostgresBesideAnOpenSettlement(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	meter, url := costtest.Postgres(t, d.DB, d.url)
	d.connect = func(t testing.TB) *sql.DB { return openPostgres(t, url) }
	costtest.RunOpenSettlement(t, d.metered(t, meter))
}

func TestCost_MySQLBesideAnOpenSettlement(t *testing.T) {
	t.Parallel()
	openSettlementOn(t, testenv.StartMySQL(t, testenv.MySQLConfig{}))
}

func TestCost_MariaDBBesideAnOpenSettlement(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	openSettlementOn(t, testenv.StartMariaDB(t, testenv.MySQLConfig{}))
}

func openSettlementOn(t *testing.T, server *testenv.MySQLServer) {
	d := mysqlOn(t, server)
	meter, _ := costtest.MySQL(t, d.DB, d.url) // rows and pages are counted by the server
	costtest.RunOpenSettlement(t, d.metered(t, meter))
}

func (d *database) metered(t *testing.T, meter costtest.Meter) costtest.Outbox {
	d.create(t, "events", `CREATE TABLE %s (id serial PRIMARY KEY, topic varchar(99), k text, payload text, sent int DEFAULT 0)`, "SELECT, UPDATE")
	s := d.open(t, Config{Table: "events", Mapping: Mapping{
		ID: "id", Topic: "topic", Key: "k", Payload: "payload", Sent: Sent{Column: "sent", As: SentFlag},
	}})
	write := func(t testing.TB, events []outbox.Event) {
		values := xslices.Map(events, func(e outbox.Event) string { return fmt.Sprintf("('%s', '%s', '%s')", e.Topic, e.Key, e.Payload) })
		d.exec(t, "INSERT INTO "+d.table("events")+" (topic, k, payload) VALUES "+strings.Join(values, ", "))
	}
	markBehind := func(t testing.TB, rows []storeapi.Row) func() {
		table := s.session.Load().table
		values := xslices.Map(rows, func(r storeapi.Row) string {
			return fmt.Sprintf("('%s', '%d', '', '%s', '%s', 0, %[2]d, 'behind')", table.Source, r.ID.Int(), r.Topic, r.Key.Key)
		})
		tx, err := d.BeginTx(t.Context(), nil)
		must(t, err)
		_, err = tx.ExecContext(t.Context(), "INSERT INTO "+table.HoldTable+" (source, id, guard, topic, "+d.quote("key")+", lane, place, held) VALUES "+strings.Join(values, ", "))
		must(t, err)
		return func() { must(t, tx.Rollback()) }
	}
	return costtest.Outbox{Store: s, Meter: meter, Write: write, MarkBehind: markBehind}
}
