package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// Without its checks, MariaDB inserts into an empty table in bulk mode.
func TestFloors_StayBelowABulkInsert(t *testing.T) {
	tier.Full(t)
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		s.Exec(t, "TRUNCATE {{outbox}}; ALTER TABLE {{outbox}} AUTO_INCREMENT = 2")
		store := s.watching(t)
		tx, err := s.DB.BeginTx(t.Context(), nil)
		must(t, err)
		defer tx.Rollback()
		_, err = tx.Exec("SET unique_checks = 0, foreign_key_checks = 0")
		must(t, err)
		_, err = tx.Exec(s.names.Expand(outbox.MySQL, "INSERT INTO {{outbox}} (topic) VALUES ('t')"+strings.Repeat(", ('t')", 599)))
		must(t, err)
		q := storeapi.FetchQuery{}
		for range 4 {
			q.Floors, q.High, err = store.Floors(t.Context(), storeapi.FloorQuery{})
			must(t, err)
		}
		_, err = tx.Exec("COMMIT; SET unique_checks = 1, foreign_key_checks = 1")
		must(t, err)
		if rows := len(fetchRows(t, store, q).Rows); q.High.Int() > 1 || rows == 0 {
			t.Errorf("proven up to %v before the commit; %d rows fetched", q.High, rows)
		}
	})
}

// Each writer has a topic, so the ids of a topic must arrive in ascending order.
func TestFloors_KeepTheOrderOfConcurrentWriters(t *testing.T) {
	tier.Full(t)
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{Prefix: "writers"})
		s.Exec(t, "CREATE TABLE orders (n INT); CREATE TRIGGER announce AFTER INSERT ON orders FOR EACH ROW INSERT INTO {{outbox}} (topic) VALUES ('trigger')")
		defer s.Exec(t, "DROP TABLE orders")
		store := s.watching(t)
		s.write(t, outbox.Event{Topic: "t"})
		q := s.floorsAbove(t, store)
		old, err := s.DB.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
		must(t, err)
		defer old.Rollback()
		_, err = old.Exec(s.names.Expand(outbox.MySQL, "SELECT * FROM {{version}}"))
		must(t, err)

		const insert, pause = "INSERT INTO {{outbox}} (topic) VALUES ", "; DO SLEEP(RAND() / 3);"
		var writers sync.WaitGroup
		defer writers.Wait()
		for _, script := range []string{
			"BEGIN;" + insert + "('late'), ('late')" + pause + insert + "('late'); COMMIT",
			"BEGIN;" + insert + "('savepoint'); SAVEPOINT s;" + insert + "('savepoint')" + pause + "ROLLBACK TO s; COMMIT",
			"XA START 'floors';" + insert + "('xa'); XA END 'floors'; XA PREPARE 'floors'" + pause + "XA COMMIT 'floors'",
			"BEGIN; INSERT INTO orders VALUES (1), (SLEEP(0.01)), (3)" + pause + "COMMIT",
			"BEGIN; INSERT INTO {{outbox}} (topic) SELECT 'select' FROM {{lane}} WHERE lane < 20" + pause + "COMMIT",
		} {
			writers.Go(func() {
				for range 30 {
					if _, err := s.DB.Exec(s.names.Expand(outbox.MySQL, script)); err != nil {
						t.Errorf("%s: %v", script, err)
						return
					}
				}
			})
		}
		writing, written := context.WithCancel(t.Context())
		go func() { writers.Wait(); written() }()

		last, horizons := map[string]int64{}, map[storeapi.RowID]bool{}
		for done := false; !done; {
			done = writing.Err() != nil
			q = storetest.RaiseFloors(t, store, q, storeapi.RowID{})
			horizons[q.High] = true
			deletes := []string{"BEGIN"} // one by one, because a scan would wait for the writers
			for _, r := range fetchRows(t, store, q).Rows {
				if r.ID.Int() <= last[r.Key.Topic] {
					t.Fatalf("%s: id %v after %d", r.Key.Topic, r.ID, last[r.Key.Topic])
				}
				last[r.Key.Topic], done = r.ID.Int(), false
				deletes = append(deletes, fmt.Sprint("DELETE FROM {{outbox}} WHERE id = ", r.ID.Int()))
			}
			s.Exec(t, strings.Join(deletes, ";")+commit)
		}
		t.Logf("%d horizons, up to %v", len(horizons), q.High)
		if hidden, revoked := s.Count(t, "SELECT COUNT(*) FROM {{outbox}}"), store.floorer.proof.Current().Epoch; hidden > 0 || revoked > 0 {
			t.Errorf("%d rows are hidden, and %d proofs were wrong", hidden, revoked)
		}
	})
}

// A node does not see the uncommitted rows of the node that takes the writes.
func TestFloors_AreNotProvenOnGalera(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const provider = "/usr/lib/galera/libgalera_smm.so"
	if _, err := os.Stat(provider); err != nil {
		t.Skipf("Galera is not installed: %v", err)
	}
	free, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	must(t, free.Close())
	server := testenv.StartMariaDB(t, testenv.MySQLConfig{Options: []string{
		"--wsrep-on=ON", "--wsrep-provider=" + provider, "--wsrep-cluster-address=gcomm://", "--binlog-format=ROW",
		"--wsrep-auto-increment-control=OFF", "--wsrep-node-address=" + free.Addr().String(),
		"--wsrep-provider-options=gcache.size=4M;gmcast.listen_addr=tcp://" + free.Addr().String(),
	}})
	s := newSetup(t, newDatabase(t, server), outbox.Names{Prefix: "galera"})
	store := s.watching(t)
	for range 3 {
		s.write(t, outbox.Event{Topic: "t"})
		if _, high, err := store.Floors(t.Context(), storeapi.FloorQuery{}); err != nil || high != (storeapi.RowID{}) {
			t.Fatalf("proven up to %v: %v", high, err)
		}
	}
}
