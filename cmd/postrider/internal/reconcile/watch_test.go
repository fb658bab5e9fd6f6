package reconcile

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// simulated makes f.now the databases' clock.
func (f *fixture) simulated() *fixture {
	f.now, f.meter.clock = f.now.Add(-30*day).Truncate(time.Second), &f.now
	return f
}

func (f *fixture) watch() *Watch { return NewWatch(f.Options, slog.New(slog.DiscardHandler)) }

func (f *fixture) round(w *Watch) Standing {
	f.Helper()
	testutil.Must(f, w.Round(f.Context(), f.producer, f.consumer, nil))
	s, _ := w.Standing()
	return s
}

// watched is a consumer that has applied event 1, and a watch that has proven it.
type watched struct {
	*fixture
	kind string
	w    *Watch
}

func eachWatched(t *testing.T, test func(f *watched)) {
	t.Parallel()
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) { test(newWatched(t, kind)) })
	}
}

func newWatched(t *testing.T, kind string) *watched {
	f := &watched{fixture: newFixture(t).ofKind(kind).simulated(), kind: kind}
	f.w = f.watch()
	f.flow(1)
	f.expectProven()
	return f
}

// flow delivers and applies events, a second after the last change.
func (f *watched) flow(events ...int) {
	f.now = f.now.Add(time.Second)
	f.deliver("orders", 0, events...)
	f.handle(f.kind, 0, events...)
}

// lose delivers events that never arrive, and returns their time.
func (f *watched) lose(events ...int) time.Time {
	f.now = f.now.Add(time.Second)
	f.deliver("orders", 0, events...)
	return f.now
}

// expectAfter lets time pass, and compares the result of a round.
func (f *watched) expectAfter(d time.Duration, want Standing) {
	f.Helper()
	f.now = f.now.Add(d)
	if got := f.round(f.w); got.Missing != want.Missing || got.Unknown != want.Unknown || !got.ProvenUntil.Equal(want.ProvenUntil) {
		f.Fatalf("at %v:\ngot  %+v\nwant %+v", f.now, got, want)
	}
}

func (f *watched) expectProven() {
	f.Helper()
	f.expectAfter(time.Hour, Standing{ProvenUntil: f.now.Add(time.Hour - f.Grace)})
}

// restoreConsumer removes what the consumer has recorded after a time.
func (f *watched) restoreConsumer(to time.Time) {
	f.exec("DELETE FROM inbox WHERE applied_at > ? AND (consumer = 'function' OR ?)", to.UnixMilli(), f.kind != function)
	if f.kind == handler {
		f.exec("DELETE FROM "+ofConsumer+"_delivered WHERE delivered_at > ?", to.UnixMilli())
	}
}

func TestWatch_CountsAMissingEventUntilItIsApplied(t *testing.T) {
	eachWatched(t, func(f *watched) {
		lost := f.lose(2)
		f.expectAfter(time.Minute, Standing{ProvenUntil: lost.Add(time.Minute - f.Grace)})
		f.flow(3)
		counted := Standing{Missing: 1, ProvenUntil: lost}
		f.expectAfter(time.Hour, counted)

		f.act(f.producer.Outbox, operate.Replay, operate.Filter{}, 2)
		f.expectAfter(time.Hour, counted)
		f.fail(ofProducer)
		f.expectAfter(time.Hour, counted)
		f.w = f.watch()
		f.act(f.producer.Outbox, operate.RetryDead, operate.Filter{}, 2)
		f.settle(ofProducer, 0)
		f.expectAfter(time.Hour, counted)

		f.expectAfter(20*time.Hour, counted)
		f.expectAfter(20*time.Hour, counted)
		f.exec("DELETE FROM outbox_delivered")
		f.expectAfter(time.Hour, counted)
		f.handle(f.kind, 0, 2)
		f.expectProven()
	})
}

func TestWatch_WaitsForAnEventThatIsLate(t *testing.T) {
	eachWatched(t, func(f *watched) {
		written := f.now.Add(-30 * time.Minute)
		f.write(ofProducer, "orders", 30*time.Minute, 2) // its transaction has been open since then
		f.expectAfter(time.Minute, Standing{ProvenUntil: written})
		f.expectAfter(time.Hour, Standing{ProvenUntil: written})
		f.settle(ofProducer, 30*time.Minute) // and so has that of the relay
		f.expectAfter(time.Second, Standing{ProvenUntil: written})
		f.expectAfter(time.Hour, Standing{Missing: 1, ProvenUntil: written})
		f.handle(f.kind, 0, 2)
		f.expectProven()

		written = f.now.Add(-30 * time.Minute)
		f.write(ofProducer, "orders", 30*time.Minute, 3)
		f.settle(ofProducer, 0)
		f.expectAfter(time.Hour, Standing{Missing: 1, ProvenUntil: written})
	})
}

func TestWatch_AnEventThatLeavesWithoutAHistoryIsUnknown(t *testing.T) {
	f := newWatched(t, library)
	written := f.now
	f.write(ofProducer, "orders", 0, 2, 3, 4)
	f.expectAfter(time.Hour, Standing{ProvenUntil: written})
	f.exec("DELETE FROM outbox WHERE event_id = ?", id(2))
	f.fail(ofProducer)
	f.act(f.producer.Outbox, operate.Discard, operate.Filter{}, 3)
	f.expectAfter(time.Second, Standing{ProvenUntil: written})
	f.expectAfter(time.Hour, Standing{Unknown: 1, ProvenUntil: written})
}

func TestWatch_TakesTheProofBackAfterARestoreOfTheConsumer(t *testing.T) {
	eachWatched(t, func(f *watched) {
		backup := f.now
		f.flow(2, 3)
		first := f.now
		f.expectProven()
		f.flow(4)
		f.expectProven()
		f.restoreConsumer(backup)
		f.handle(f.kind, 0, 4) // the newest record is there again, with another time
		f.expectAfter(time.Hour, Standing{ProvenUntil: backup.Add(-f.Grace)})
		f.expectAfter(time.Hour, Standing{Missing: 2, ProvenUntil: first})
		f.handle(f.kind, 0, 2, 3)
		f.expectProven()
	})
}

func TestWatch_ExpiryIsNoRestore(t *testing.T) {
	eachWatched(t, func(f *watched) {
		for range 3 {
			f.expectAfter(10*time.Hour, Standing{ProvenUntil: f.now.Add(10*time.Hour - f.Grace)})
		}
		f.exec("DELETE FROM outbox_delivered")
		f.restoreConsumer(time.UnixMilli(0))
		f.expectProven()
		f.expectProven()
	})
}

func TestWatch_StopsAtAGapInTheHistory(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(*watched){
		"a prune": func(f *watched) {
			f.now = f.now.Add(time.Second)
			f.act(f.producer.Outbox, operate.Prune, operate.Filter{Until: f.now})
		},
		"a recorded gap": func(f *watched) {
			f.exec("DELETE FROM outbox_delivered WHERE event_id = ?", id(2))
			f.recordGap(0)
		},
		"a restore": func(f *watched) { f.exec("DELETE FROM outbox_delivered") },
		"an outage longer than the retention": func(f *watched) {
			f.now = f.now.Add(2 * day)
			f.exec("DELETE FROM outbox_delivered")
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newWatched(t, library)
			stays := Standing{ProvenUntil: f.now.Add(-f.Grace)}
			f.lose(2)
			remove(f)
			f.flow(3)
			f.expectAfter(time.Hour, stays)
			f.lose(4)
			stays.Missing = 1
			f.expectAfter(time.Hour, stays)
		})
	}
}

func TestWatch_ProvesNothingAtAStartWithoutTheWholeHistory(t *testing.T) {
	f := newWatched(t, library)
	f.lose(2)
	f.now = f.now.Add(time.Second)
	f.act(f.producer.Outbox, operate.Prune, operate.Filter{Until: f.now})
	f.flow(3)
	f.w = f.watch()
	f.expectAfter(time.Hour, Standing{})
	f.Since = f.now.Add(-time.Hour)
	f.w = f.watch()
	f.expectProven()

	f.exec("DELETE FROM outbox_delivered")
	f.w = f.watch()
	f.expectAfter(time.Hour, Standing{})
}

func TestWatch_ARoundThatFailsAtAnyQueryProvesNothing(t *testing.T) {
	eachWatched(t, func(f *watched) {
		for query := 1; ; query++ {
			before, _ := f.w.Standing()
			f.flow(2 * query)
			lost := f.lose(2*query + 1)
			f.now = f.now.Add(time.Hour)
			f.meter.failAt = f.meter.queries + query
			err := f.w.Round(f.Context(), f.producer, f.consumer, nil)
			if f.meter.failAt = 0; err == nil {
				return
			}
			if after, _ := f.w.Standing(); !errors.Is(err, errDown) || after != before {
				f.Fatalf("query %d: %v has changed %+v to %+v", query, err, before, after)
			}
			f.expectAfter(time.Minute, Standing{Missing: 1, ProvenUntil: lost})
			f.handle(f.kind, 0, 2*query+1)
			f.expectProven()
		}
	})
}

func TestWatch_FollowsAClockThatGoesBack(t *testing.T) {
	f := newWatched(t, library)
	f.now = f.now.Add(-10 * time.Minute)
	lost := f.lose(2)
	f.round(f.w)
	f.expectAfter(time.Hour, Standing{Missing: 1, ProvenUntil: lost})
}

func TestWatch_ABacklogInTheBrokerOrTheQueueRaisesNoAlarm(t *testing.T) {
	f := newWatched(t, handler)
	first := f.lose(2)
	f.lose(3)
	f.now = f.now.Add(time.Hour)
	f.receive(0, 2)
	f.round(f.w)
	if s := f.round(f.w); s.Missing+s.Unknown > 0 || s.ProvenUntil.After(first) {
		t.Fatalf("got %+v", s)
	}
	f.settle(ofConsumer, 0)
	f.handle(handler, 0, 3)
	f.expectProven()
}

func TestWatch_FindsAnEntryThatNoLookupFinds(t *testing.T) {
	f := newWatched(t, library)
	lost := f.lose(2, 3)
	f.entry("billing", "any/source "+id(2), 0)
	f.expectAfter(time.Hour, Standing{Missing: 1, ProvenUntil: lost})
	f.entry("billing", "any/source "+id(3), 0)
	f.expectProven()
}

func TestWatch_CountsWhatTheLedgerHasNoRoomFor(t *testing.T) {
	f := newWatched(t, library)
	f.w.ledger.most = 3
	var events []int
	for n := range 10 * f.w.ledger.most {
		events = append(events, 2+n)
	}
	written := f.now
	f.write(ofProducer, "orders", 0, events...)
	f.expectAfter(time.Hour, Standing{ProvenUntil: written})
	f.settle(ofProducer, 0)
	f.now = f.now.Add(time.Hour)
	for len(events) > 0 {
		f.now = f.now.Add(time.Hour)
		f.round(f.w)
		f.now = f.now.Add(time.Hour)
		if s := f.round(f.w); s.Missing != int64(len(events)) || s.ProvenUntil.After(written) || len(f.w.ledger.events) > 3 {
			t.Fatalf("%d are missing: got %+v, with %d in the ledger", len(events), s, len(f.w.ledger.events))
		}
		f.apply(0, events[:10]...)
		events = events[10:]
	}
	f.expectProven()
}

func TestWatch_WaitsForTheRestOfALongOutbox(t *testing.T) {
	f := newWatched(t, library)
	f.w.ledger.mostPending = 1
	f.write(ofProducer, "orders", 0, 2, 3, 4, 5, 6, 7, 8, 9, 10)
	f.apply(0, 2, 3, 4, 5, 6, 7, 8, 9, 10) // the relay has not recorded that
	f.write(ofProducer, "orders", 0, 11)
	written := f.now
	f.expectAfter(time.Hour, Standing{ProvenUntil: written})
	f.settle(ofProducer, 0)
	f.expectAfter(time.Hour, Standing{Missing: 1, ProvenUntil: written})
	f.apply(0, 11)
	f.expectProven()
}

func TestWatch_ProvesManyNewEventsWithoutASearch(t *testing.T) {
	tier.Full(t)
	f := newWatched(t, library)
	f.now = f.now.Add(time.Hour)
	f.fill(10 * lookupEntries)
	searched := f.w.searches.next
	if f.expectProven(); !f.w.searches.next.Equal(searched) {
		t.Error("the round has searched the inbox")
	}
}

func TestWatch_RepairsAnEventOnce(t *testing.T) {
	f := newWatched(t, library)
	for _, n := range []int{2, 3} {
		f.lose(n)
		repairs := 0
		for range 3 {
			f.now = f.now.Add(time.Hour)
			testutil.Must(t, f.w.Round(t.Context(), f.producer, f.consumer, func(r *Report) error {
				repairs++
				f.run(f.producer.Outbox, f.expectRepair(r, n))
				f.settle(ofProducer, 0) // and it is lost again
				return nil
			}))
		}
		if repairs != 1 {
			t.Fatalf("event %d was repaired %d times", n, repairs)
		}
	}
}

// fill adds applied events to all tables, a millisecond apart.
func (f *watched) fill(events int) {
	history := func(prefix string) {
		f.exec(fmt.Sprintf(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?1)
			INSERT INTO %s_delivered (%s, delivered_at) SELECT -i, printf(?2, 1000000 + i), 0, 'orders', '', '{}', '', ?3 - i, ?3 - i, 0, ?3 - i FROM n`, prefix, carried),
			events, idFormat, f.ago(time.Minute))
	}
	if history(ofProducer); f.kind != library {
		history(ofConsumer)
	}
	for name := range strings.FieldsSeq(map[string]string{library: "billing", handler: "consume:billing", function: "consume:billing function"}[f.kind]) {
		f.exec("INSERT INTO inbox SELECT ?, event_id, delivered_at FROM outbox_delivered WHERE id < 0", name)
	}
}

func TestWatch_ReadsAsMuchOfLargeTablesAsOfSmallOnes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	// costs returns the queries and rows of a round with ten new events, an idle one, and one
	// while an event is missing.
	costs := func(f *watched, size int) (all [3]meter) {
		f.fill(size)
		f.w = f.watch()
		f.expectProven()
		measure := func(i int, want Standing) {
			before := *f.meter
			f.expectAfter(time.Minute, want)
			all[i] = meter{queries: f.meter.queries - before.queries, rows: f.meter.rows - before.rows}
		}
		f.flow(2, 3, 4, 5, 6, 7, 8, 9, 10, 11)
		measure(0, Standing{ProvenUntil: f.now.Add(time.Minute - f.Grace)})
		measure(1, Standing{ProvenUntil: f.now.Add(time.Minute - f.Grace)})
		counted := Standing{Missing: 1, ProvenUntil: f.lose(12)}
		f.expectAfter(time.Hour, counted)
		measure(2, counted)
		return all
	}
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			var small, large [3]meter
			t.Cleanup(func() {
				if small != large || small[0].rows > 2*mostWitnesses {
					t.Errorf("the costs are %+v, and with ten times the rows %+v", small, large)
				}
			})
			t.Run("small", func(t *testing.T) { small = costs(newWatched(t, kind), 300) })
			t.Run("large", func(t *testing.T) { large = costs(newWatched(t, kind), 3000) })
		})
	}
}

func TestWatch_PacesItsSearches(t *testing.T) {
	f := newWatched(t, library)
	f.fill(3 * searchRate)
	f.Grace = 0
	f.w = f.watch()
	f.expectProven()
	lost := f.lose(2)
	f.expectAfter(time.Second, Standing{Unknown: 1, ProvenUntil: lost})
	f.expectAfter(time.Minute, Standing{Missing: 1, ProvenUntil: lost})
}
