package endtoend

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/relay/spec"
)

// A consumer is down for a week, its inbox is pruned meanwhile, and the broker has lost its
// position: all that the broker kept comes again.
func TestS108_WhatTheBrokerStillHasIsNotForgotten(t *testing.T) {
	onEachPath(t, func(t *testing.T, w *world) {
		writer, err := outbox.NewWriter(outbox.Postgres, outbox.Config{})
		testutil.Must(t, err)
		for range 10 {
			testutil.Must(t, transfer(t.Context(), w.source, writer, (*sql.Tx).Commit))
		}
		before, after := w.bank, w.bank
		after.Group += "anew"
		background(t, func(ctx context.Context) error { return before.relay(ctx, spec.Config{}) })
		stop := background(t, func(ctx context.Context) error { return before.consume(ctx, consumer.Config{}, book) })
		w.applied(t, 20)
		stop()

		const week = 7 * 24 * time.Hour
		execute(t, w.mirror, `UPDATE inbox SET applied_at = applied_at - INTERVAL '7' DAY`)
		box, err := inbox.New(w.dialect, inbox.Config{})
		testutil.Must(t, err)
		if _, err := box.Prune(t.Context(), w.mirror, "mirror", inbox.Retention{Redelivery: week, Keep: week / 2}); !errors.Is(err, inbox.ErrRetention) {
			t.Errorf("a retention below the broker's: %v", err)
		}
		_, err = box.Prune(t.Context(), w.mirror, "mirror", inbox.Retention{Redelivery: week})
		testutil.Must(t, err)

		var again atomic.Int64
		count := func(ctx context.Context, _ consumer.Event) (context.Context, func(bool, error)) {
			return ctx, func(bool, error) { again.Add(1) }
		}
		background(t, func(ctx context.Context) error { return after.consume(ctx, consumer.Config{Trace: count}, book) })
		reach(t, "events that came again", 20, func() int { return int(again.Load()) })
		w.agree(t)
	})
}
