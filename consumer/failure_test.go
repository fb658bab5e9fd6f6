package consumer

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/receive/attempt"
	"github.com/postrider/postrider/internal/receive/outage"
	"github.com/postrider/postrider/outbox"
)

// slow is a source that is away, and takes long to say so.
type slow struct{ Client }

func (slow) Receive(context.Context, int) ([]Delivery, error) {
	time.Sleep(2 * time.Minute)
	return nil, errors.New("no answer")
}

// TestSource_SlowToFail: an outage that takes its client minutes to notice is one.
func TestSource_SlowToFail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &Consumer{attempts: new(attempt.Attempts), cfg: Config{Client: slow{}}, hand: newHand(1, 1), recovered: newHand(1, 1), source: outage.Tracker{What: "source", Log: slog.New(slog.DiscardHandler)}}
		c.receive(t.Context(), nil)
		if c.Status().Source == "" {
			t.Error("an outage is not seen")
		}
	})
}

// quiet is a source that was away once, and has nothing to say since.
type quiet struct {
	Client
	asked bool
}

func (q *quiet) Receive(ctx context.Context, _ int) ([]Delivery, error) {
	if !q.asked {
		q.asked = true
		return nil, errors.New("connection refused")
	}
	<-ctx.Done()
	return nil, context.Cause(ctx)
}

// TestSource_QuietIsNotAway: after an outage a source is up again although no message
// comes, as at night.
func TestSource_QuietIsNotAway(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c := &Consumer{attempts: new(attempt.Attempts), cfg: Config{Client: &quiet{}}, hand: newHand(1, 1), recovered: newHand(1, 1), source: outage.Tracker{What: "source", Log: slog.New(slog.DiscardHandler)}}
		c.receive(ctx, nil)
		if c.Status().Source == "" {
			t.Error("an outage is not seen")
		}
		go c.receive(ctx, nil)
		time.Sleep(5 * time.Minute) // of the bubble's clock
		synctest.Wait()
		if why := c.Status().Source; why != "" {
			t.Errorf("away after 5 quiet minutes: %s", why)
		}
	})
}

type lockError struct{}

func (lockError) Error() string    { return "could not obtain lock on row" }
func (lockError) SQLState() string { return "55P03" }

// TestHindered_ALockThatStays: a handler that does not wait for a row is tried again soon,
// and less often the longer somebody else has it.
func TestHindered_ALockThatStays(t *testing.T) {
	t.Parallel()
	c, j := &Consumer{attempts: &attempt.Attempts{DB: &sqlInbox{dialect: sqldialect.For(outbox.Postgres)}}}, &job{}
	if d := c.hindered(j, time.Now(), lockError{}); d > 50*time.Millisecond {
		t.Errorf("the first wait takes %v", d)
	}
	var d time.Duration
	for range 100 {
		d = c.hindered(j, time.Now(), lockError{})
	}
	if d < 500*time.Millisecond || d > 2*time.Second {
		t.Errorf("after a hundred tries the wait takes %v", d)
	}
}
