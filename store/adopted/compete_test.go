package adopted

import (
	"context"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// A relay that is frozen, or whose machine is gone without a word, holds its claim for
// twice the publish timeout at most. Then another one takes the rows.
func TestCompete_AFrozenRelayLetsGo(t *testing.T) {
	t.Parallel()
	eachKindWith(t, "postgres mariadb", func(t *testing.T, d *database) {
		d.create(t, "events", plain, "SELECT, UPDATE")
		d.insert(t, "events", 1)
		c := Config{Table: "events", Mapping: plainMapping, PublishTimeout: 500 * time.Millisecond}
		frozen, other := d.open(t, c), d.open(t, Config{Table: "events", Mapping: plainMapping})
		claimed, thaw, ended := make(chan int), make(chan struct{}), make(chan error)
		go func() {
			_, err := frozen.Compete(t.Context(), storeapi.ClaimQuery{Rows: 10}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
				claimed <- len(rows)
				<-thaw
				return storeapi.Settlement{Delivered: refs(rows)}
			})
			ended <- err
		}()
		if n := <-claimed; n != 1 {
			t.Errorf("claimed %d rows", n)
		}
		var taken storeapi.Claimed
		for began := time.Now(); taken.Rows == 0 && time.Since(began) < patience; time.Sleep(50 * time.Millisecond) {
			var err error
			taken, err = other.Compete(t.Context(), storeapi.ClaimQuery{Rows: 10}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
				return storeapi.Settlement{Delivered: refs(rows)}
			})
			if err != nil {
				t.Error(err)
				break
			}
		}
		if taken.Rows != 1 {
			t.Errorf("the other relay took %d rows", taken)
		}
		close(thaw)
		if err := <-ended; err == nil {
			t.Error("the frozen relay settled what it had lost")
		}
	})
}

// The locks of a claim end with its transaction. A locked row's xmax names the transaction
// that locked it, and a marked row's xmin the one that marked it.
func TestCompete_AHarmlessRefusalKeepsTheLocks(t *testing.T) {
	t.Parallel()
	pg := newPostgres(t)
	for name, batch := range map[string]func(storeapi.Ref) storeapi.Settlement{
		"attempts": func(r storeapi.Ref) storeapi.Settlement {
			return storeapi.Settlement{Marks: []storeapi.Mark{{Ref: r, Held: storeapi.HeldBlocked, Attempts: 1}}}
		},
		"dead letter": func(r storeapi.Ref) storeapi.Settlement {
			return storeapi.Settlement{Dead: []storeapi.Death{{Ref: r, Class: "permanent", Cause: "bad header"}}}
		},
	} {
		d := pg.schema(t)
		d.create(t, "events", `CREATE TABLE %s (id int PRIMARY KEY, subject text, payload text, headers json, tries int CHECK (tries = 0), sent int NOT NULL DEFAULT 0)`, "SELECT, UPDATE")
		d.fill(t, "id, payload, headers", "1, 'p', NULL", `2, 'p', '{"name": "a\u0000b"}'`)
		mapping := plainMapping
		mapping.Headers, mapping.Attempts = "headers", "tries"
		s := d.open(t, Config{Table: "events", Mapping: mapping})
		transaction := func(column string) int {
			return d.count(t, "SELECT "+column+"::text::bigint FROM "+d.table("events")+" WHERE id = 1")
		}
		var claimedBy int
		_, err := s.Compete(t.Context(), storeapi.ClaimQuery{Rows: 2}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
			claimedBy = transaction("xmax")
			st := batch(rows[1].Ref)
			st.Delivered = refs(rows[:1])
			return st
		})
		must(t, err)
		if markedBy := transaction("xmin"); markedBy != claimedBy {
			t.Errorf("%s: claimed by transaction %d, marked by %d", name, claimedBy, markedBy)
		}
		sess := s.session.Load()
		first := sess.carefulUntil.Load()
		d.exec(t, "DELETE FROM "+d.table("postrider_hold"))
		_, err = s.Compete(t.Context(), storeapi.ClaimQuery{Rows: 2}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement { return batch(rows[0].Ref) })
		if next := sess.carefulUntil.Load(); err != nil || first == nil || !next.After(*first) {
			t.Errorf("%s: careful until %v, then until %v: %v", name, first, next, err)
		}
	}
}
