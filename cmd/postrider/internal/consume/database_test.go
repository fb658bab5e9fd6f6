package consume

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/internal/receive/outage"
)

// pooledTable has idle connections that are silent until they are closed.
type pooledTable struct {
	*faultyTable
	silent  bool
	latency time.Duration
}

func (p *pooledTable) CloseIdle() { p.silent = false }

func (p *pooledTable) query(ctx context.Context) error {
	if p.silent {
		<-ctx.Done()
	}
	xtime.Sleep(ctx, p.latency)
	return ctx.Err()
}

func TestDatabase_LeavesSilentConnectionsAndWaitsForASlowServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := &pooledTable{}
		db := &database{Config: &Config{Table: table}, outage: outage.Tracker{Log: slog.New(slog.DiscardHandler)}}
		expect := func(what string, limit time.Duration) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			if !db.retry(ctx, table.query) {
				t.Fatalf("%s has not succeeded within %s", what, limit)
			}
		}
		for range 2 {
			table.silent, table.latency = true, 0
			expect("a query after a silent connection", silence.DefaultLease)
			table.latency = 40 * time.Second
			expect("the first slow query", 2*time.Minute)
			expect("the next slow query", table.latency+time.Second)
			time.Sleep(slowFor)
		}
	})
}
