package mysql

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/rules"
)

// manyTopics inserts a row of the key "k" into each of n topics that sort before "healthy".
// state has the values of held and available_at.
func (s *setup) manyTopics(t *testing.T, n int, state string) (topics []string) {
	t.Helper()
	values := make([]string, n)
	for i := range values {
		topics = append(topics, fmt.Sprint("customer.", i))
		values[i] = fmt.Sprintf("('%s', 'k', %s)", topics[i], state)
	}
	s.Exec(t, "INSERT INTO {{outbox}} (topic, `key`, held, available_at) VALUES "+strings.Join(values, ","))
	return topics
}

// counted returns how much do raises the matching status variables of a store's session.
func counted(t *testing.T, store *Store, variables string, do func()) int {
	t.Helper()
	store.db.pool.Close()
	store.db.pool = store.db.newPool(0) // all calls share one session
	sum := func() (n int) {
		must(t, store.db.run(t.Context(), work, "SHOW SESSION STATUS LIKE '"+variables+"'", func(v row) error {
			value, err := strconv.Atoi(text(v[1]))
			n += value
			return err
		}))
		return n
	}
	before := sum()
	do()
	return sum() - before
}

// claimedTopics makes a claim that settles nothing.
func claimedTopics(t *testing.T, store *Store, without []string) (topics []string) {
	t.Helper()
	_, err := store.Compete(t.Context(), storeapi.ClaimQuery{Rows: 500, Without: without}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
		for _, r := range rows {
			topics = append(topics, r.Topic)
		}
		return storeapi.Settlement{}
	})
	must(t, err)
	return topics
}

func TestManyTopics_BlockedAndScheduledOnesAreNotRead(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		s.manyTopics(t, 1500, "'blocked', NULL")
		s.manyTopics(t, 3000, "NULL, '2999-01-01'")
		s.write(t, outbox.Event{Topic: "healthy"})
		read := counted(t, store, "Handler_read%", func() {
			if f := fetchRows(t, store, storeapi.FetchQuery{}); len(f.Rows) != 1 || f.More {
				t.Errorf("fetched %d rows, more %t", len(f.Rows), f.More)
			}
			if got := claimedTopics(t, store, nil); len(got) != 1 {
				t.Errorf("claimed %v", got)
			}
		})
		if read > 1500 {
			t.Errorf("a fetch and a claim read %d rows to find one", read)
		}

		s.Exec(t, "UPDATE {{outbox}} SET held = 'behind' WHERE topic = 'healthy'")
		selects := counted(t, store, "Com_select", func() {
			keys, next, err := store.HeldKeys(t.Context(), storeapi.Key{}, 500)
			if must(t, err); len(keys) != 1 || keys[0].Topic != "healthy" || next != (storeapi.Key{}) {
				t.Errorf("held keys %v, next %v", keys, next)
			}
		})
		if selects > 12 { // three for each page of keys
			t.Errorf("the scan of held keys took %d statements", selects)
		}
	})
}

func TestManyTopics_UnwantedRowsHideNoTopic(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		for _, n := range []int{fewReady / 2, fewReady + 100} {
			t.Run(strconv.Itoa(n), func(t *testing.T) {
				s := newSetup(t, d, outbox.Names{})
				store := s.open(t)
				topics := s.manyTopics(t, n, "NULL, NULL")
				var ids []storeapi.RowID
				must(t, store.db.run(t.Context(), work, store.db.cfg.expand("SELECT id FROM {{outbox}} ORDER BY id"), func(v row) error {
					ids = append(ids, storeapi.IntID(integer(v[0])))
					return nil
				}))
				s.write(t, outbox.Event{Topic: "healthy", Key: "other"})
				var lanes driver.Lanes
				lanes.Add(storeapi.LaneOf("other", outbox.ID{}))
				for name, q := range map[string]storeapi.FetchQuery{"paused": {Without: topics}, "in flight": {Skip: ids}, "other lanes": {Lanes: &lanes}} {
					var f storeapi.Fetched
					selects := counted(t, store, "Com_select", func() { f = fetchRows(t, store, q) })
					if len(f.Rows) != 1 || f.Rows[0].Topic != "healthy" || f.More || selects > 12 {
						t.Errorf("%s: %d rows in %d statements, more %t", name, len(f.Rows), selects, f.More)
					}
				}
				if got := claimedTopics(t, store, topics); len(got) != 1 {
					t.Errorf("claimed %v", got)
				}
			})
		}
	})
}

func TestManyTopics_TakeTurns(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		topics := s.manyTopics(t, 2*maxTopics+50, "NULL, NULL")
		fetched, claimed := map[string]bool{}, map[string]bool{}
		for range 3 {
			for _, r := range fetchRows(t, store, storeapi.FetchQuery{Rows: len(topics) / 3}).Rows {
				fetched[r.Topic] = true
			}
			for _, topic := range claimedTopics(t, store, nil) {
				claimed[topic] = true
			}
		}
		if len(fetched) != len(topics) || len(claimed) != len(topics) {
			t.Errorf("fetched %d and claimed %d of %d topics", len(fetched), len(claimed), len(topics))
		}
	})
}

func TestManyTopics_APausedBacklogIsNotRead(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		fill(t, s, 10000, 100, 10)
		s.manyTopics(t, maxTopics, "'blocked', NULL")
		s.write(t, outbox.Event{Topic: "healthy"})
		s.Exec(t, "ANALYZE TABLE {{outbox}}")
		read := counted(t, store, "Handler_read%", func() {
			if f := fetchRows(t, store, storeapi.FetchQuery{Without: []string{"bench"}}); len(f.Rows) != 1 {
				t.Errorf("fetched %d rows", len(f.Rows))
			}
			_, _, err := store.HeldKeys(t.Context(), storeapi.Key{}, 500)
			must(t, err)
		})
		if read > 5000 {
			t.Errorf("read %d rows beside a paused backlog of 10,000", read)
		}
	})
}

func TestHeldKeys_PagesWithinAndAcrossTopics(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		const each = keysPerStatement + 100
		s.manyTopics(t, each, "'behind', NULL")
		s.Exec(t, "INSERT INTO {{outbox}} (topic, `key`, held) SELECT 'customer.3', topic, held FROM {{outbox}}")
		for _, limit := range []int{170, 3 * each} {
			var all []storeapi.Key
			for after := (storeapi.Key{}); ; {
				keys, next, err := store.HeldKeys(t.Context(), after, limit)
				must(t, err)
				if all, after = append(all, keys...), next; next == (storeapi.Key{}) {
					break
				}
			}
			if len(all) != 2*each || !slices.IsSortedFunc(all, rules.CompareKeys) || len(slices.Compact(all)) != 2*each {
				t.Errorf("pages of %d: %d keys, want each of %d once and in order", limit, len(all), 2*each)
			}
		}
	})
}

func TestManyTopics_RowsInFlightAddLittleToAFetch(t *testing.T) {
	const rows = 1600
	onBoth(t, func(t *testing.T, d *database) {
		for name, topicOf := range map[string]func(row int) int{
			"one after the other": func(row int) int { return row / 16 },
			"alternating":         func(row int) int { return row % 2 },
		} {
			t.Run(name, func(t *testing.T) {
				s := newSetup(t, d, outbox.Names{})
				store := s.open(t)
				events := make([]outbox.Event, rows)
				for i := range events {
					events[i].Topic = fmt.Sprint("customer.", topicOf(i))
				}
				s.write(t, events...)
				q := storeapi.FetchQuery{Rows: rows / 2}
				var f storeapi.Fetched
				fetch := func() { f = fetchRows(t, store, q) }
				alone := counted(t, store, "Bytes_received", fetch)
				q.Skip = sortedIDs(f.Rows)
				beside := counted(t, store, "Bytes_received", fetch)
				if all := slices.Compact(sortedIDs(f.Rows, q.Skip...)); len(all) != rows || beside > 2*alone {
					t.Errorf("two fetches brought %d of %d rows, and sent %d and %d bytes", len(all), rows, alone, beside)
				}

				// A restore can give an id in flight to a row of another topic.
				s.Exec(t, fmt.Sprintf("UPDATE {{outbox}} SET topic = 'restored' WHERE id = %d", q.Skip[0].Int()))
				q.Rows = 2 * rows
				if fetch(); len(f.Rows) != rows-len(q.Skip) || slices.Contains(sortedIDs(f.Rows), q.Skip[0]) {
					t.Errorf("%d rows, want the %d that are not in flight", len(f.Rows), rows-len(q.Skip))
				}
			})
		}
	})
}

func sortedIDs(rows []storeapi.Row, more ...storeapi.RowID) []storeapi.RowID {
	ids := slices.Clone(more)
	for _, r := range rows {
		ids = append(ids, r.ID)
	}
	slices.SortFunc(ids, func(a, b storeapi.RowID) int { return cmp.Compare(a.Int(), b.Int()) })
	return ids
}
