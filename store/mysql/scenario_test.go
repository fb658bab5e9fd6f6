package mysql

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

// write commits events in one transaction.
func (s *setup) write(t testing.TB, events ...outbox.Event) {
	t.Helper()
	w, err := outbox.NewWriter(outbox.MySQL, outbox.Config{Names: s.names, MaxPayload: 32 << 20})
	must(t, err)
	tx, err := s.DB.BeginTx(t.Context(), nil)
	must(t, err)
	defer tx.Rollback()
	must(t, errors.Join(w.Write(t.Context(), tx, events...), tx.Commit()))
}

func fetchRows(t testing.TB, s *Store, q storeapi.FetchQuery) storeapi.Fetched {
	t.Helper()
	q.Rows = max(q.Rows, 1000)
	f, err := s.Fetch(t.Context(), q)
	must(t, err)
	return f
}

func settleRows(t testing.TB, s *Store, rows []storeapi.Row) {
	t.Helper()
	var batch storeapi.Settlement
	for _, r := range rows {
		batch.Delivered = append(batch.Delivered, r.Ref)
	}
	if out, err := s.Settle(t.Context(), batch); err != nil || out.Missed != 0 || out.History != nil {
		t.Fatalf("settle: %+v, %v", out, err)
	}
}

// S08: an outbox that ran empty before the server's restart gives no id again. And a
// store that was connected goes on with the restarted server.
func TestS08_IDsGoOnAfterARestart(t *testing.T) {
	t.Parallel()
	server := testenv.StartMariaDB(t, testenv.MySQLConfig{})
	s := newSetup(t, newDatabase(t, server), outbox.Names{Prefix: "outbox"})
	store := s.open(t)
	s.write(t, outbox.Event{Topic: "t"}, outbox.Event{Topic: "t"}, outbox.Event{Topic: "t"})
	rows := fetchRows(t, store, storeapi.FetchQuery{}).Rows
	settleRows(t, store, rows)
	for _, restart := range []func(){server.Restart, func() { server.Kill(); server.Start() }} {
		restart()
		s.write(t, outbox.Event{Topic: "t"})
		fresh := fetchRows(t, store, storeapi.FetchQuery{}).Rows
		if len(fresh) != 1 || fresh[0].ID.Int() <= rows[len(rows)-1].ID.Int() {
			t.Fatalf("after %d: %+v", rows[len(rows)-1].ID.Int(), fresh)
		}
		settleRows(t, store, fresh)
		rows = fresh
	}
}

// S09: sessions of this server open a transaction with their first SELECT and never
// end it by themselves.
func TestS09_EachPollSeesWhatWasCommitted(t *testing.T) {
	t.Parallel()
	server := testenv.StartMariaDB(t, testenv.MySQLConfig{Options: []string{"--autocommit=0"}})
	s := newSetup(t, newDatabase(t, server), outbox.Names{Prefix: "outbox"})
	store := s.open(t)
	for i := range 5 {
		for range 3 {
			if f := fetchRows(t, store, storeapi.FetchQuery{}); len(f.Rows) != i {
				t.Fatalf("%d rows, want %d", len(f.Rows), i)
			}
		}
		s.write(t, outbox.Event{Topic: "t"})
	}
	if n := s.Count(t, "SELECT count(*) FROM information_schema.INNODB_TRX WHERE trx_mysql_thread_id NOT IN (0, CONNECTION_ID())"); n != 0 { // 0 is the server's own work
		t.Errorf("%d transactions are open between the polls", n)
	}
}

// S14 and S53: a claim has no more than its limit, and leaves the rest to others: also
// where all rows have the same time, and while the first claim is open.
func TestS14_S53_ClaimsAreBoundedAndDisjoint(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		events := make([]outbox.Event, 1000)
		for i := range events {
			events[i] = outbox.Event{Topic: "t", Key: fmt.Sprint(i)}
		}
		s.write(t, events...)
		s.Exec(t, "UPDATE {{outbox}} SET queued_at = '2020-01-01', created_at = '2020-01-01'")
		seen := map[storeapi.RowID]bool{}
		var claim func(depth int) storeapi.Settlement
		claim = func(depth int) storeapi.Settlement {
			if depth == 3 {
				return storeapi.Settlement{}
			}
			store := s.open(t)
			n, err := store.Compete(t.Context(), storeapi.ClaimQuery{Rows: 10}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
				for _, r := range rows {
					if seen[r.ID] {
						t.Errorf("row %d was claimed twice", r.ID.Int())
					}
					seen[r.ID] = true
				}
				return claim(depth + 1) // while this one is open
			})
			if n.Rows != 10 || err != nil {
				t.Errorf("claim %d: %d rows of 10, %v", depth, n.Rows, err)
			}
			return storeapi.Settlement{}
		}
		claim(0)
	})
}

// S54: writers meet no deadlock and no lock of the relays, however many of those fetch,
// settle, claim and keep house.
func TestS54_WritersMeetNoLockOfTheRelay(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{}, func(c *Config) { c.Retention = 1e9 })
		var writers, relays sync.WaitGroup
		const each = 40
		for w := range 6 {
			writers.Go(func() {
				for i := range each {
					s.write(t, outbox.Event{Topic: "a", Key: fmt.Sprint(w, i%5)}, outbox.Event{Topic: "b", Key: "k"}, outbox.Event{Topic: fmt.Sprint(w)})
				}
			})
		}
		done := make(chan struct{})
		for range 2 {
			store := s.open(t)
			relays.Go(func() {
				for {
					select {
					case <-done:
						return
					default:
					}
					f := fetchRows(t, store, storeapi.FetchQuery{})
					var batch storeapi.Settlement
					for i, r := range f.Rows {
						if i%5 == 0 {
							batch.Marks = append(batch.Marks, storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldRetry, Attempts: 1})
						} else {
							batch.Delivered = append(batch.Delivered, r.Ref)
						}
					}
					// Two relays that settle the same rows may get in each other's way.
					if _, err := store.Settle(t.Context(), batch); err != nil && mysqlserver.Kind(err) != sqlcode.Deadlock && mysqlserver.Kind(err) != sqlcode.LockTimeout {
						t.Error(err)
					}
					if _, err := store.Keep(t.Context()); err != nil && mysqlserver.Kind(err) != sqlcode.Deadlock {
						t.Error(err)
					}
				}
			})
		}
		writers.Wait() // write fails the test on any error
		close(done)
		relays.Wait()
		if n := s.Count(t, "SELECT (SELECT count(*) FROM {{outbox}}) + (SELECT count(*) FROM {{delivered}})"); n > 6*each*3 {
			t.Errorf("%d rows of %d", n, 6*each*3)
		}
	})
}

// A settle never waits for a row that a writer has not committed: that row lies beside
// those that it names, and a table that is short is read from end to end by a server
// that may choose.
func TestS54_SettleDoesNotWaitForAnOpenTransaction(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t) // a wait would end with an error: the writer stays open
		for range 3 {
			s.write(t, outbox.Event{Topic: "t", Key: "a"}, outbox.Event{Topic: "t", Key: "b"}, outbox.Event{Topic: "t", Key: "c"})
			open := s.Begin(t)
			open.Insert(t, storeapi.Row{Key: storeapi.Key{Topic: "t", Key: "d"}})
			rows := fetchRows(t, store, storeapi.FetchQuery{}).Rows
			settleRows(t, store, rows[1:])
			batch := storeapi.Settlement{Marks: []storeapi.Mark{{Ref: rows[0].Ref, Held: storeapi.HeldBlocked}}}
			if _, err := store.Settle(t.Context(), batch); err != nil {
				t.Fatal(err)
			}
			batch = storeapi.Settlement{Dead: []storeapi.Death{{Ref: rows[0].Ref, Class: "c", Cause: "c"}}}
			if _, err := store.Settle(t.Context(), batch); err != nil {
				t.Fatal(err)
			}
			open.Rollback(t)
		}
	})
}

// A writer that has scheduled an event and not committed holds up no other event that is
// due.
func TestPromote_DoesNotWaitForAnOpenTransaction(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t) // a wait would end with an error: the writer stays open
		const due = "INSERT INTO {{outbox}} (topic, queued_at, available_at) VALUES ('t', '2020-01-01', '2020-01-02')"
		tx, err := s.DB.BeginTx(t.Context(), nil)
		must(t, err)
		defer tx.Rollback()
		if _, err := tx.ExecContext(t.Context(), s.names.Expand(outbox.MySQL, due)); err != nil {
			t.Fatal(err)
		}
		s.Exec(t, due)
		if n, err := store.Promote(t.Context(), 10); n.Rows != 1 || err != nil {
			t.Errorf("promoted %d, want 1, %v", n.Rows, err)
		}
	})
}

// S55: an inbox row is a plain insert. Consumers that meet over the same events wait for
// each other; a deadlock, which gap locks can make of that, is answered by running the
// handler's transaction again.
func TestS55_ConsumersApplyEachEventOnce(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		s.Exec(t, "DELETE FROM {{inbox}}")
		box, err := inbox.New(outbox.MySQL, inbox.Config{Names: s.names})
		must(t, err)
		const events, consumers = 60, 8
		var applied sync.Map
		apply := func(id string) error {
			tx, err := s.DB.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelReadCommitted})
			if err != nil {
				return err
			}
			defer tx.Rollback()
			first, err := box.Process(t.Context(), tx, "c", inbox.Message{ID: id}, func(context.Context) error { return nil })
			if err == nil {
				err = tx.Commit()
			}
			if _, twice := applied.Load(id); err == nil && first && twice {
				t.Errorf("event %s was applied twice", id)
			}
			if err == nil && first {
				applied.Store(id, true)
			}
			return err
		}
		var all sync.WaitGroup
		for range consumers {
			all.Go(func() {
				for _, n := range rand.Perm(events) {
					for {
						err := apply(fmt.Sprint(n))
						if err == nil {
							break
						}
						if mysqlserver.Kind(err) != sqlcode.Deadlock {
							t.Error(err)
							return
						}
					}
				}
			})
		}
		all.Wait()
		if n := s.Count(t, "SELECT count(*) FROM {{inbox}}"); n != events {
			t.Errorf("%d events of %d", n, events)
		}
	})
}

// S59: what is longer than its column is an error also where the server would cut it.
func TestS59_NothingIsCut(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		conn, err := s.DB.Conn(t.Context())
		must(t, err)
		defer conn.Close()
		insert := func(topic, key string) error {
			_, err := conn.ExecContext(t.Context(), s.names.Expand(outbox.MySQL, "INSERT INTO {{outbox}} (topic, `key`, payload) VALUES (?, ?, ?)"), topic, key, []byte{0, 0xff})
			return err
		}
		if _, err := conn.ExecContext(t.Context(), "SET sql_mode = ''"); err != nil {
			t.Fatal(err)
		}
		for _, bad := range [][2]string{{strings.Repeat("t", 256), "k"}, {"t", strings.Repeat("k", 1025)}, {"", "k"}, {"t", "a\x00"}, {"t", "\xff"}} {
			if err := insert(bad[0], bad[1]); err == nil {
				t.Errorf("topic %.20q, key %.20q: taken", bad[0], bad[1])
			}
		}
		if err := insert(strings.Repeat("é", 127), strings.Repeat("🔑", 256)); err != nil {
			t.Error(err)
		}
		if f := fetchRows(t, s.open(t), storeapi.FetchQuery{}); len(f.Rows) != 1 || f.Rows[0].Key.Key != strings.Repeat("🔑", 256) {
			t.Errorf("%+v", f.Rows)
		}
	})
}

// S65, S67, S68: a payload is bytes: no parser sees it on the way.
func TestS65_S67_S68_PayloadsArriveAsWritten(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		payloads := []string{
			`{"a":"\u0000"}`, "\x00", "\xff\xfe", `{"zebra":1,"a":2,"a":3, "n":1.0e2 }`, `{"n":12345678901234567890.123456789012345678901}`, "", " {} \n",
		}
		for _, p := range payloads {
			s.write(t, outbox.Event{Topic: "t", Payload: []byte(p)})
		}
		rows := fetchRows(t, s.open(t), storeapi.FetchQuery{}).Rows
		for i, p := range payloads {
			if !bytes.Equal(rows[i].Payload, []byte(p)) || rows[i].Payload == nil {
				t.Errorf("payload %q, want %q", rows[i].Payload, p)
			}
		}
	})
}

// S51: tables of any name, in another database than the connection's, beside each other.
func TestS51_AnyNamesInAnyDatabase(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		other := newDatabase(t, d.server)
		d.server.Exec(t, "GRANT SELECT ON "+d.name+".* TO "+d.relayUser) // or it may not even connect to it
		one := newSetup(t, d, outbox.Names{Schema: other.name, Prefix: "Out.Box`s", Table: "Evénts 'now'", Inbox: "In Box"})
		two := newSetup(t, d, outbox.Names{Schema: other.name, Prefix: "outbox"})
		one.write(t, outbox.Event{Topic: "t", Key: "one"})
		two.write(t, outbox.Event{Topic: "t", Key: "two"})
		for key, s := range map[string]*setup{"one": one, "two": two} {
			store := s.open(t)
			if _, err := store.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: key}, Claim: spec.ClaimLanes}); err != nil {
				t.Error(err)
			}
			rows := fetchRows(t, store, storeapi.FetchQuery{}).Rows
			if len(rows) != 1 || rows[0].Key.Key != key {
				t.Fatalf("outbox %s: %+v", key, rows)
			}
			settleRows(t, store, rows)
			if _, err := store.Report(t.Context()); err != nil {
				t.Error(err)
			}
			if _, err := store.Keep(t.Context()); err != nil {
				t.Error(err)
			}
		}
	})
}
