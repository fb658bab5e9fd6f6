//go:build unix

package consumetest

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/rebuild"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/receive/rebuilding"
	"github.com/postrider/postrider/outbox"
)

// withAppliedEvents runs a test in simulated time, beside a consumer that has applied one event for each of the keys.
func withAppliedEvents(t *testing.T, keys []string, test func(*testing.T, *modelWorld)) {
	d := clitest.NewFileDB(t).Migrated(t)
	synctest.Test(t, func(t *testing.T) {
		db := d.Connect(t)
		db.SetMaxOpenConns(1)
		w := newModelWorld(t, 0, rebuilding.NewSQLTables(db, sqldialect.SQLite, outbox.Names{}))
		for i, key := range keys {
			w.write()
			w.events[i].key = key
			w.events[i].settled = true
			w.apply(w.events[i])
		}
		time.Sleep(time.Second)

		var consumer sync.WaitGroup
		defer consumer.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		consumer.Go(func() {
			rebuilding.NewGate(w.immortal(), w.name).Serve(ctx, w.handler(), slog.New(slog.DiscardHandler))
		})
		test(t, w)
	})
}

// appliedIDs returns the events of the read model, in the order in which it has got them.
func (w *modelWorld) appliedIDs() (ids []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range w.model {
		ids = append(ids, e.id)
	}
	return ids
}

func TestRebuild_KeepsTheReadModelIfAnEventExpiresAfterThePlan(t *testing.T) {
	t.Parallel()
	withAppliedEvents(t, []string{"a", "b", "c"}, func(t *testing.T, w *modelWorld) {
		job := w.job(w.immortal())
		job.OnPlan = func(rebuild.Preview) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.events[0].inLog = false
			w.events[0].inHistory = false
		}
		_, err := job.Run(t.Context())
		if got := w.appliedIDs(); !slices.Equal(got, []string{"e1", "e2", "e3"}) {
			t.Errorf("the read model has %q after %v", got, err)
		}
		w.checkTablesAreEmpty()
	})
}

func TestRebuild_LetsOnlyOtherKeysPassARejectedEvent(t *testing.T) {
	t.Parallel()
	withAppliedEvents(t, []string{"a", "a", "b"}, func(t *testing.T, w *modelWorld) {
		w.mu.Lock()
		w.events[0].rejections = 10
		w.mu.Unlock()
		_, err := w.job(w.immortal()).Run(t.Context())
		if got := w.appliedIDs(); err != nil || !slices.Equal(got, []string{"e3", "e1", "e2"}) {
			t.Errorf("the read model has %q after %v", got, err)
		}
	})
}
