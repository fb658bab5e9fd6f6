package sqlconsume

import (
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/mysql"
)

func TestStore_FitsIntoALoweredPacket(t *testing.T) {
	cfg, err := mysql.ParseURL(testenv.StartMariaDB(t, testenv.MySQLConfig{Options: []string{"--max-allowed-packet=1M"}}).Database(t))
	testutil.Must(t, err)
	cfg.MultiStatements, cfg.InterpolateParams = true, true
	db, err := sql.Open("mysql", cfg.FormatDSN())
	testutil.Must(t, err)
	defer db.Close()
	var script strings.Builder
	testutil.Must(t, outbox.Print(&script, outbox.FormatSQL, outbox.MySQL, outbox.Names{}, outbox.MigrationOptions{}))
	_, err = db.ExecContext(t.Context(), script.String())
	testutil.Must(t, err)

	table := New(db, outbox.MySQL, outbox.Names{})
	for topic, c := range map[string]struct{ id, payload string }{
		"payloads":         {payload: strings.Repeat("x", 1000)},
		"escaped payloads": {payload: strings.Repeat("\x00", 600)},
		"ids":              {id: strings.Repeat("'", 900)},
	} {
		b := dbapi.Batch{Consumer: topic}
		var want []string
		for i := range 1000 {
			e := outbox.Event{ID: outbox.NewID(), Topic: topic, ContentType: "text/plain", Headers: map[string]string{}, Payload: []byte(c.payload)}
			b.Messages = append(b.Messages, dbapi.Message{ID: fmt.Sprint(c.id, i), Rows: []dbapi.Row{{Event: e}}})
			want = append(want, e.ID.String())
		}
		for range 2 { // the second time, all are repeats
			if _, err := table.Store(t.Context(), b); err != nil {
				t.Errorf("%s: %v", topic, err)
			}
		}
		got, err := sqldialect.Collect(t.Context(), db, "SELECT event_id FROM outbox WHERE topic = ? ORDER BY id", []any{topic}, sqldialect.Value[string])
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %d rows, want %d in their order: %v", topic, len(got), len(want), err)
		}
	}
}
