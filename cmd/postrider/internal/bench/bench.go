// Package bench measures how fast a database, a relay and a broker are together,
// on the user's own servers, each beside the raw limit of the same run.
//
// It works on tables and a destination of its own, which it makes and removes.
// Figures of different runs are not comparable on a shared machine; the ratios
// of one run are.
//
// A bench also reports the CPU time and the log bytes of the whole database server,
// where it can read them.
package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/relay"
)

// Topic is the topic of all events of a bench, and with the default route their
// destination.
const Topic = "postrider_bench"

// Prefix begins the names of the bench's tables.
const Prefix = "postrider_bench"

// Env is what a bench runs on.
type Env struct {
	// Tables may also be a [Pool], a [Loader], a [Burdener], an [Application] and [Counters].
	Tables dbapi.Scratch
	// Writer is dbapi.Conn.Writer.
	Writer func(maxPayload int) (dbapi.Writer, error)
	// Read is relay.Database.Read.
	Read string
	// Linger is relay.Database.Linger.
	Linger time.Duration
	// Store makes a relay's store of the bench's tables that keeps its history
	// for retention; 0 is none.
	Store func(retention time.Duration) (relay.Store, error)
	// Broker makes a broker.
	Broker func() (relay.Broker, error)
	// Raw publishes events as fast as the broker's bare client can; nil stands
	// for Broker.Publish.
	Raw func(ctx context.Context, events []relay.Event) error
	// Log is told what the bench is doing.
	Log func(format string, args ...any)
}

// Pool is implemented by tables whose connections limit the number of concurrent writers.
type Pool interface {
	// SizePool gives each writer a connection until restore is called.
	SizePool(writers int) (restore func())
	// SingleWriter reports whether only one transaction can write at a time.
	SingleWriter() bool
}

// sizePool gives each writer a connection until restore is called.
func (e *Env) sizePool(writers int) (restore func()) {
	if pool, ok := e.Tables.(Pool); ok {
		return pool.SizePool(writers)
	}
	return func() {}
}

// serve runs a relay on the bench's tables until the returned function is called.
func (e *Env) serve(ctx context.Context, retention time.Duration, broker relay.Broker) (*relay.Relay, func() error, error) {
	store, err := e.Store(retention)
	if err != nil {
		return nil, nil, err
	}
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{{Name: "bench", Store: store, Read: e.Read, Linger: e.Linger}},
		Brokers:   map[string]relay.Broker{"default": broker},
		Targets:   map[string]relay.Target{"default": {Kind: "bench"}}, // the runs differ only in what wraps the broker
		Routes:    []relay.Route{{}},
	})
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	return r, func() error {
		cancel()
		err := <-done
		store.Close() //nolint:errcheck // it has nothing to lose
		return err
	}, nil
}

// deliver runs a relay until it has delivered a number of events, and returns how long that took.
func (e *Env) deliver(ctx context.Context, retention time.Duration, broker relay.Broker, events int) (time.Duration, error) {
	began := time.Now()
	r, stop, err := e.serve(ctx, retention, broker)
	if err != nil {
		return 0, err
	}
	err = waitFor(ctx, 2*time.Millisecond, func() (bool, error) { return r.Delivered() >= int64(events), nil })
	took := time.Since(began)
	return took, errors.Join(err, stop())
}

// awaitReady returns when a relay owns the lanes, and tails if it should. One that fell back
// would give the figures of polling.
func (e *Env) awaitReady(ctx context.Context, r *relay.Relay) error {
	said := false
	return waitFor(ctx, 20*time.Millisecond, func() (bool, error) {
		d := r.Status(ctx).Databases[0]
		switch d.TailFallback {
		case "", "starting", "backlog":
		case "old transaction":
			if !said {
				said = true
				e.Log("waiting: %s", d.Read)
			}
		default:
			return false, fmt.Errorf("--read tail: the relay has to %s", d.Read)
		}
		return d.Lanes > 0 && (d.Tailing || e.Read != relay.ReadTail), nil
	})
}

func perSecond(n int, d time.Duration) float64 { return float64(n) / max(d, time.Nanosecond).Seconds() }

// waitFor calls done until it says true.
func waitFor(ctx context.Context, every time.Duration, done func() (bool, error)) error {
	for {
		ok, err := done()
		if ok || err != nil {
			return err
		}
		if !xtime.Sleep(ctx, every) {
			return ctx.Err()
		}
	}
}
