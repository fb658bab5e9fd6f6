package scenariotest

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// wantMailsOfADeadRelay kills a relay some time after its last events, and later lets the server lose them.
func (w *logWorld) wantMailsOfADeadRelay(crash func(), life time.Duration) {
	w.t.Helper()
	kept := w.server.count()
	w.write("mails", 1, life)
	crash()
	w.run()
	time.Sleep(30 * time.Second)
	w.server.restart(kept)
	time.Sleep(30 * time.Second)
	w.want("mails", 0)
}

// beforeSaves returns a store's configuration with a hook before each write of the checkpoint.
func beforeSaves(hook func(context.Context) error) memory.Config {
	return memory.Config{Hook: func(ctx context.Context, method string, done bool) error {
		if method == "Update" && !done {
			return hook(ctx)
		}
		return nil
	}}
}

func slowSave(context.Context) error {
	time.Sleep(time.Second)
	return nil
}

// The moments cover an idle relay, one that goes on record, one that saves, and one that leaves the record.
func TestAuditor_NoMomentHidesTheLastEventsOfADeadRelay(t *testing.T) {
	t.Parallel()
	for _, pause := range []time.Duration{500, 1500, 7500, 8500, 9500, 13500, 14500, 20000} {
		for _, life := range []time.Duration{200 * time.Millisecond, 2 * time.Second} {
			synctest.Test(t, func(t *testing.T) {
				t.Logf("a pause of %d ms, and a death after %v", pause, life)
				w := newLogWorld(t, beforeSaves(slowSave))
				crash := w.run()
				time.Sleep(11 * time.Second)
				w.write("orders", 1, pause*time.Millisecond)
				w.wantMailsOfADeadRelay(crash, life)
			})
		}
	}
}

func TestAuditor_AnIdleRelayGoesOnRecordAlthoughItsFirstSaveFails(t *testing.T) {
	t.Parallel()
	for name, earlierSave := range map[string]func(context.Context) error{
		"after a good save":   func(context.Context) error { return nil },
		"after a failed save": func(context.Context) error { return errors.New("deadlock") },
		"after a save that hung": func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				next := make(chan func(context.Context) error, 1)
				w := newLogWorld(t, beforeSaves(func(ctx context.Context) error {
					select {
					case save := <-next:
						return save(ctx)
					default:
						return nil
					}
				}))
				crash := w.run()
				w.write("orders", 1, 7*time.Second)
				next <- earlierSave                      // it takes the relay off the record
				time.Sleep(10*time.Minute - time.Second) // its former entry no longer counts
				next <- func(context.Context) error { return errors.New("deadlock") }
				w.wantMailsOfADeadRelay(crash, 2*time.Second)
			})
		})
	}
}

// lateReturn gives its receipt at once, as Redis does for the first of two shards, and returns two seconds later.
type lateReturn struct{ *logClient }

func (l lateReturn) Publish(ctx context.Context, events []relay.Event) []error {
	errs := l.logClient.Publish(ctx, events)
	if events[0].Topic == "invoices" {
		time.Sleep(2 * time.Second)
	}
	return errs
}

func TestAuditor_ABatchThatOutlastsItsSavedReceiptWaitsForOneWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newLogWorld(t, memory.Config{})
		w.runWith(lateReturn{&logClient{logServer: &w.server}})
		w.write("orders", 1, 34*time.Second)
		w.db.Insert(relay.Row{Key: relay.Key{Topic: "invoices", Key: "a"}})
		time.Sleep(300 * time.Millisecond)
		w.db.Insert(relay.Row{Key: relay.Key{Topic: "payments", Key: "a"}}) // both receipts are saved, and the next round finds none
		time.Sleep(2 * time.Second)
		if pending := w.db.Pending(); len(pending) > 0 {
			t.Errorf("%d events still wait", len(pending))
		}
	})
}

// An entry that has expired covers none of the events that were held behind the repetition.
func TestAuditor_ALongRepetitionLeavesAnEntryThatLasts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var recalled atomic.Bool
		var writesSince atomic.Int32
		concluded := make(chan struct{})
		w := newLogWorld(t, memory.Config{Hook: func(_ context.Context, method string, done bool) error {
			if method == "Recall" && !done {
				time.Sleep(31 * time.Second)
				recalled.Store(true)
			}
			if method == "Update" && done && recalled.Load() && writesSince.Add(1) == 1 {
				close(concluded)
				time.Sleep(time.Second)
			}
			return nil
		}})
		w.run()
		w.write("orders", 1, time.Second)
		w.server.restart(0)
		<-concluded
		if r := w.record(); len(r.Forgotten(r.Periods[0].Hosts)) > 0 || len(r.Senders) != 1 || !r.Senders[0].Until.After(time.Now()) {
			t.Errorf("at %v: got %+v, want nothing forgotten and a sender that is alive", time.Now(), r)
		}
	})
}
