package adopted

import (
	"context"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
	mystore "github.com/postrider/postrider/store/mysql"
)

// The server is the test's own: a slot waits for the open transactions of all databases.
func TestTail_AnInsertIntoAPartitionRings(t *testing.T) {
	t.Parallel()
	d := postgresOn(t, testenv.StartPostgres(t, testenv.PGConfig{})).schema(t)
	d.create(t, "events", "CREATE TABLE %s (id int, payload text, at timestamp, UNIQUE (id, at)) PARTITION BY RANGE (at)", "SELECT, UPDATE, DELETE")
	d.exec(t, "ALTER ROLE "+d.quote(d.role)+" REPLICATION")
	d.exec(t, d.names.Publication("events").CreateSQL())
	s := d.open(t, Config{Table: "events", Mapping: compositeMapping})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	rung := false
	err := s.Tail(ctx, relay.Tail{
		Bytes: 1, Timeout: patience, Waiting: func(error) {}, Ring: func() { rung = true; cancel() },
		Started: func(stream relay.Stream) {
			if stream != nil {
				t.Error("a stream of rows that no mapping was applied to")
			}
			d.exec(t, "CREATE TABLE "+d.table("rest")+" PARTITION OF "+d.table("events")+" DEFAULT")
			d.exec(t, "INSERT INTO "+d.table("rest")+" VALUES (1, 'p', '2020-01-01')")
		},
	})
	if !rung {
		t.Fatal(err)
	}
	// The table has no replica identity, and its rows can still be deleted.
	if n, err := passes[relay.ClaimLanes](t, s); n != 1 || err != nil {
		t.Errorf("%d sent, %v", n, err)
	}
}

func TestTail_AnInsertRingsInMariaDB(t *testing.T) {
	t.Parallel()
	d := newMariaDB(t)
	d.create(t, "events", "CREATE TABLE %s (id int PRIMARY KEY, payload text, at datetime)", "SELECT, UPDATE, DELETE")
	d.exec(t, mystore.TailGrant(d.role))
	s := d.open(t, Config{Table: "events", Mapping: compositeMapping})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	rung := false
	err := s.Tail(ctx, relay.Tail{
		Bytes: 1, Timeout: patience, Waiting: func(why error) { t.Error(why) }, Ring: func() { rung = true; cancel() },
		Started: func(relay.Stream) { d.exec(t, "INSERT INTO "+d.table("events")+" VALUES (1, 'p', '2020-01-01')") },
	})
	if !rung {
		t.Fatal(err)
	}
}
