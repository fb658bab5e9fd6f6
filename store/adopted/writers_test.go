package adopted

import (
	"testing"

	"github.com/postrider/postrider/relay"
)

// MariaDB reads a short table from end to end for a DELETE that names ids, and waits
// there for a row that a writer has not committed yet.
func TestSettle_WaitsForNoOpenWriter(t *testing.T) {
	t.Parallel()
	d := newMariaDB(t)
	remove := Sent{As: SentDelete}
	for name, c := range map[string]struct {
		typ, id string
		sent    Sent
	}{
		"marked": {"int", "n", Sent{Column: "sent_at"}},
		"ints":   {"int", "n", remove},
		"texts":  {"varchar(40)", "UUID()", remove},
		"bytes":  {"binary(16)", "UNHEX(REPLACE(UUID(), '-', ''))", remove},
		"uuids":  {"uuid", "UUID()", remove},
	} {
		table := d.table(name)
		d.create(t, name, `CREATE TABLE %s (id `+c.typ+` NOT NULL, payload text, sent_at datetime, UNIQUE INDEX `+"`the ids`"+` (id), INDEX (sent_at, id))`, "SELECT, UPDATE, DELETE")
		insert := `INSERT INTO ` + table + ` (id, payload) SELECT ` + c.id + `, n FROM (SELECT seq AS n FROM `
		d.exec(t, insert+`seq_1_to_3) s`)
		s := d.open(t, Config{Table: name, Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", Sent: c.sent}})
		writer, err := d.BeginTx(t.Context(), nil)
		must(t, err)
		if _, err := writer.ExecContext(t.Context(), insert+`seq_4_to_4) s`); err != nil {
			t.Fatal(err)
		}
		rows := fetch(t, s, relay.FetchQuery{}).Rows
		// The writer commits when this is over: the server ends a wait for it with an error.
		out, err := s.Settle(t.Context(), relay.Settlement{Delivered: refs(rows)})
		if len(rows) != 3 || err != nil || out.Missed != 0 {
			t.Errorf("%s: %d rows, %+v, %v", name, len(rows), out, err)
		}
		if err := writer.Commit(); err != nil {
			t.Error(err)
		}
		if left := payloads(fetch(t, s, relay.FetchQuery{}).Rows); len(left) != 1 || left[0] != "4" {
			t.Errorf("%s: %v is left", name, left)
		}
	}
}
