package outboxsql

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

func messages(ids ...string) []inbox.Message {
	list := make([]inbox.Message, len(ids))
	for i, id := range ids {
		list[i].ID = id
	}
	return list
}

// batch applies messages in one transaction and returns the ids that were new.
func batch(t *testing.T, db *database, box *inbox.Inbox, list []inbox.Message) (fresh []string) {
	t.Helper()
	tx := db.begin(t)
	applied, err := box.ProcessBatch(t.Context(), tx, "c", list, func(_ context.Context, at []int) error {
		for _, i := range at {
			fresh = append(fresh, list[i].ID)
		}
		return nil
	})
	must(t, err)
	if applied != len(fresh) {
		t.Errorf("%d applied, %d handed over", applied, len(fresh))
	}
	must(t, tx.commit())
	return fresh
}

func TestInboxBatch_TheHandlerIsToldWhichAreNew(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		box := newInbox(t, db)
		for _, c := range []struct{ list, fresh []string }{
			{nil, nil},
			{[]string{"9"}, []string{"9"}},
			{[]string{"9"}, nil},
			{[]string{"3", "1", "2"}, []string{"3", "1", "2"}},
			{[]string{"1", "2", "3"}, nil},
			{[]string{"5", "1", "4", "4", "3"}, []string{"5", "4"}},
			{[]string{`"`, `\`, "ü\u2028", "<a&b>"}, []string{`"`, `\`, "ü\u2028", "<a&b>"}},
			{[]string{`"`, `\`, "ü\u2028", "<a&b>"}, nil},
		} {
			if got := batch(t, db, box, messages(c.list...)); !slices.Equal(got, c.fresh) {
				t.Errorf("of %q new: %q, want %q", c.list, got, c.fresh)
			}
		}
		if got := box.Counts(); got != (inbox.Counts{Applied: 10, Repeated: 11}) {
			t.Errorf("%+v", got)
		}
		if process(t, db, box, "c", inbox.Message{ID: `\`}) {
			t.Error("Process applied what a batch had applied")
		}
	})
}

func TestInbox_ARefusedRowIsNoRepeat(t *testing.T) {
	each(t, map[string]func(*testing.T, outbox.Names) *database{"mariadb": openMariaDB, "mysql": openMySQL}, func(t *testing.T, db *database) {
		// MySQL before 8.0.24 cannot alter the inbox in its default mode.
		db.exec(t, `SET @mode = @@sql_mode, sql_mode = 'STRICT_ALL_TABLES';
			ALTER TABLE inbox ADD CHECK (identity NOT IN ('bad', 'worse')); SET sql_mode = @mode`)
		box := newInbox(t, db)
		for _, list := range [][]string{{"bad"}, {"bad", "worse"}, {"a", "bad"}} {
			tx := db.begin(t)
			if _, err := box.ProcessBatch(t.Context(), tx, "c", messages(list...), func(context.Context, []int) error { return nil }); err == nil {
				t.Errorf("%q: no error", list)
			}
			must(t, tx.rollback())
		}
	})
}

// The character set of a database is for its texts, not for identities.
func TestInboxBatch_InADatabaseThatLacksTheLetters(t *testing.T) {
	each(t, map[string]func(*testing.T, outbox.Names) *database{"mariadb": openMariaDB, "mysql": openMySQL}, func(t *testing.T, db *database) {
		db.exec(t, "ALTER DATABASE CHARACTER SET latin1")
		box := newInbox(t, db)
		for _, list := range [][]string{{"中1", "中2"}, {"国1", "国2"}} {
			if got := batch(t, db, box, messages(list...)); !slices.Equal(got, list) {
				t.Errorf("of %q new: %q", list, got)
			}
			if process(t, db, box, "c", inbox.Message{ID: list[0]}) {
				t.Errorf("%s was applied twice", list[0])
			}
		}
	})
}

func TestInboxBatch_AnErrorAppliesNothing(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		box, broken := newInbox(t, db), errors.New("broken")
		tx := db.begin(t)
		_, err := box.ProcessBatch(t.Context(), tx, "c", messages("1", "2"), func(context.Context, []int) error { return broken })
		if err != broken { //nolint:errorlint // it must be the very error, not a wrapped one
			t.Fatal(err)
		}
		must(t, tx.rollback())
		if got := batch(t, db, box, messages("1", "2")); len(got) != 2 {
			t.Errorf("new: %q", got)
		}
		tx = db.begin(t)
		_, err = box.ProcessBatch(t.Context(), tx, "c", messages("3", ""), nil)
		if invalid, ok := errors.AsType[*inbox.FieldError](err); !ok || invalid.Field != "id" {
			t.Errorf("got %v", err)
		}
	})
}

// S55: batches that share events in any order neither deadlock nor apply one twice.
// MySQL may refuse one of several that wait for the same event.
func TestS55_BatchesWithTheSameEventsInAnyOrder(t *testing.T) {
	each(t, servers, func(t *testing.T, db *database) {
		box := newInbox(t, db)
		const events, workers, size = 400, 8, 40
		var mu sync.Mutex
		times := map[string]int{}
		var all sync.WaitGroup
		for range workers {
			all.Go(func() {
				for part := range slices.Chunk(rand.Perm(events), size) {
					list := make([]inbox.Message, len(part))
					for i, n := range part {
						list[i].ID = fmt.Sprint(n)
					}
					fresh, err := applyBatch(t, db, box, list)
					for db.dialect == outbox.MySQL && refused(err) {
						fresh, err = applyBatch(t, db, box, list)
					}
					if err != nil {
						t.Error(err)
						return
					}
					mu.Lock()
					for _, id := range fresh {
						times[id]++
					}
					mu.Unlock()
				}
			})
		}
		all.Wait()
		for n := range events {
			if got := times[fmt.Sprint(n)]; got != 1 {
				t.Errorf("event %d was applied %d times", n, got)
			}
		}
	})
}

// applyBatch is batch for other goroutines than the test's own.
func applyBatch(t *testing.T, db *database, box *inbox.Inbox, list []inbox.Message) (fresh []string, err error) {
	tx, err := db.sql.BeginTx(t.Context(), nil)
	if err != nil {
		return nil, err
	}
	defer tx.Rollback()
	_, err = box.ProcessBatch(t.Context(), tx, "c", list, func(_ context.Context, at []int) error {
		for _, i := range at {
			fresh = append(fresh, list[i].ID)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return fresh, tx.Commit()
}
