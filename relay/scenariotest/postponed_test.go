package scenariotest

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// lockedDead is a store whose dead letters are locked until a time.
type lockedDead struct {
	*memory.Store
	until time.Time
}

func (s lockedDead) postpone(ctx context.Context, b relay.Settlement) relay.Settlement {
	if time.Now().Before(s.until) {
		for _, d := range b.Dead {
			storeapi.NotePostponed(ctx, d.Ref)
			b.Marks = append(b.Marks, storeapi.Mark{Ref: d.Ref, Held: storeapi.HeldRetry, After: 10 * time.Second, Attempts: d.Attempts, Error: d.Cause})
		}
		b.Dead = nil
	}
	return b
}

func (s lockedDead) Settle(ctx context.Context, b relay.Settlement) (storeapi.Settled, error) {
	return s.Store.Settle(ctx, s.postpone(ctx, b))
}

func (s lockedDead) Compete(ctx context.Context, limit int, without []string, publish func(context.Context, []relay.Row) relay.Settlement) (int, error) {
	return s.Store.Compete(ctx, limit, without, func(ctx context.Context, rows []relay.Row) relay.Settlement {
		return s.postpone(ctx, publish(ctx, rows))
	})
}

func TestDeadLetter_CountsOnlyOnceItIsWritten(t *testing.T) {
	t.Parallel()
	for _, claim := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{Verdict: func(relay.Event) error { return relay.Permanent(errRefused) }})
			w.put("orders", "", "bad")
			until := time.Now().Add(time.Minute)
			for dead := range int64(2) {
				var log bytes.Buffer
				r := w.relay(func(c *relay.Config) {
					c.Logger = slog.New(slog.NewTextHandler(&log, nil))
					c.Databases[0] = relay.Database{Name: "db", Store: lockedDead{w.db.Connect(), until}, Claim: claim}
				})
				report, err := r.Drain(t.Context())
				if c := r.Status(t.Context()).Databases[0].Counts; err != nil || report.Dead != dead || c.Dead != dead || c.Held != 1-dead {
					t.Errorf("%s: Drain = %+v, %v with counts %+v; want %d dead", claim, report, err, c, dead)
				}
				if strings.Contains(log.String(), "dead letters not written yet") != (dead == 0) {
					t.Errorf("%s: the log with %d dead:\n%s", claim, dead, &log)
				}
				time.Sleep(time.Minute)
			}
		})
	}
}
