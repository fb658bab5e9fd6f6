package adopted

import (
	"fmt"
	"strings"
	"testing"
)

func TestOpen_WarnsOfATableThatWasMadeForALogReader(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", "CREATE TABLE %s (id uuid PRIMARY KEY, seq bigserial, aggregatetype text, aggregateid text, type text, payload jsonb)", "SELECT, UPDATE, DELETE")
	c := Config{Table: "events", Mapping: Debezium()}
	server, err := d.store(t, c).Open(t.Context())
	if text := fmt.Sprint(server.Findings); err != nil || !strings.Contains(text, "never sent") {
		t.Errorf("Debezium's table: %s, %v", text, err)
	}

	c.Mapping.OrderBy = "seq"
	s := d.store(t, c)
	if server, err = s.Open(t.Context()); err != nil || strings.Contains(fmt.Sprint(server.Findings), "capture") {
		t.Fatalf("a table with an order: %v, %v", server.Findings, err)
	}
	sess := s.session.Load()
	sess.table.Catalog.Inserts, sess.table.Catalog.Deletes = 51, 50 // the server's statistics lag
	if found, err := sess.captureFindings(t.Context()); err != nil || !strings.Contains(fmt.Sprint(found), "lost 50 of its 51 rows") {
		t.Errorf("a table with one old row: %v, %v", found, err)
	}
}
