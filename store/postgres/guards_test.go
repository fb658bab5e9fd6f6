package postgres

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// deliverAgo puts a row into a part of the history.
func (s *setup) deliverAgo(t *testing.T, slot int, age time.Duration) {
	t.Helper()
	s.Exec(t, `INSERT INTO {{delivered}} (slot, delivered_at, id, event_id, generation, topic, key, content_type, created_at, queued_at, attempts)
		VALUES ($1::int, now() - $2::int * interval '1 second', 1, gen_random_uuid(), 0, 't', '', '', now(), now(), 0)`, slot, int(age.Seconds()))
}

// A settlement can write to a part after housekeeping has found it expired, and before it is locked.
func TestEmptyPart_LeavesAPartThatHasAFreshRow(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	const refilled, expired = 1, 2
	s.deliverAgo(t, refilled, 2*time.Hour)
	s.deliverAgo(t, refilled, 0)
	s.deliverAgo(t, expired, 2*time.Hour)
	for slot, want := range map[int]int{refilled: 2, expired: 0} {
		removed, err := store.pruner.emptyPart(t.Context(), slot, []param{int8Param(time.Hour.Microseconds())})
		must(t, err)
		left := s.Count(t, `SELECT count(*) FROM {{delivered}} WHERE slot = $1::int`, slot)
		if left != want || (removed > 0) != (slot == expired) {
			t.Errorf("part %d: %d rows removed and %d left, want %d left", slot, removed, left, want)
		}
	}
}

func TestKeep_BesideStandbysRemovesOnlyExpiredHistory(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	const expired, fresh = 1, 2
	s.deliverAgo(t, fresh, 23*time.Hour)
	for _, truncate := range []bool{false, true} {
		s.deliverAgo(t, expired, 25*time.Hour)
		store := s.open(t, func(c *Config) { c.Retention, c.TruncateWithReplicas = 24*time.Hour, truncate })
		store.pruner.standbys.Store(true)
		slots := func() int {
			_, err := store.Keep(t.Context())
			must(t, err)
			return s.Count(t, `SELECT coalesce(sum(slot), 0) FROM {{delivered}}`)
		}
		eventually(t, "a part is emptied", func() bool { return slots() != expired+fresh })
		if left := slots(); left != fresh {
			t.Fatalf("with TruncateWithReplicas %t, the slots of the rows add up to %d, want %d", truncate, left, fresh)
		}
	}
}

// The relay has forgotten such an outcome, because Settle has accepted it.
func TestSchemas_AnOwedSettlementOutlastsItsFailures(t *testing.T) {
	t.Parallel()
	e := newEstate(t, newDatabase(t, databaseOption{}))
	a, s := e.tenant(t, "a"), e.open(t)
	a.put(t, "a")
	rows := await(t, s, "a")
	a.asOwner(t, `CREATE SEQUENCE public.refusals; GRANT USAGE ON SEQUENCE public.refusals TO PUBLIC`)
	a.Exec(t, `ALTER TABLE {{dead}} ADD CONSTRAINT picky CHECK (nextval('public.refusals') < 0)`)
	_, err := s.Settle(t.Context(), storeapi.Settlement{Dead: []storeapi.Death{{Ref: rows[0].Ref, Class: "c", Cause: "c"}}})
	must(t, err)
	fetchUntil := func(what, query string, above int) {
		t.Helper()
		eventually(t, what, func() bool {
			if len(ask(t, s, storeapi.FetchQuery{}).Rows) > 0 {
				t.Fatalf("the event is fetched again before %s", what)
			}
			return a.Count(t, query) > above
		})
	}
	const refusals = `SELECT last_value FROM public.refusals`
	fetchUntil("another refusal", refusals, a.Count(t, refusals))
	a.Exec(t, `ALTER TABLE {{dead}} DROP CONSTRAINT picky`)
	fetchUntil("its dead letter", `SELECT count(*) FROM {{dead}}`, 0)
}
