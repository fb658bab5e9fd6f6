package engine

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/postrider/postrider/internal/conn/sighting"
	"github.com/postrider/postrider/relay/internal/admit"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/spec"
)

// Relay moves events from its databases to its brokers. Create it with New;
// Run and Drain may each be called once at a time. All methods are safe for
// concurrent use.
type Relay struct {
	cfg      spec.Config // without the fields that Reload replaces
	topology atomic.Pointer[topology]
	env.Contact
	sightings sighting.Board
	limit     admit.RateLimit
	delivered atomic.Int64 // over all databases, removed ones included

	lifecycle    sync.Mutex    // orders changes of the topology against the start and end of a run
	supervisor   *supervisor   // nil between runs
	reloading    chan struct{} // held from the start of a Reload until its release
	reloadFailed atomic.Bool
}

// New makes a relay. It does no network I/O. Its error joins one for each
// field of cfg that is wrong.
func New(cfg spec.Config) (*Relay, error) {
	fixed := routing.ConfigWithDefaults(cfg)
	fixed.Databases, fixed.Brokers, fixed.Routes, fixed.Memory = nil, nil, nil, 0
	r := &Relay{cfg: fixed, limit: admit.RateLimit{Rate: cfg.MaxRate}, reloading: make(chan struct{}, 1)}
	r.topology.Store(&topology{})
	if _, err := r.reconcile(cfg); err != nil {
		return nil, err
	}
	return r, nil
}

// Run serves all databases until ctx is done. It then takes no new events,
// waits up to Config.DrainTimeout for the calls on their way to return and
// their outcomes to be settled, gives up its lanes and returns nil.
//
// Unreachable databases and brokers are tried again for as long as it takes,
// each without holding up the others. Each broker that is a [Checker] is asked at
// once and not when the first event is due. A database that answers but cannot
// be served is reported in the log and by Status, and is tried again too. Run fails
// only if that is true of all databases before any has been opened: the error is
// marked by [Misconfigured].
func (r *Relay) Run(ctx context.Context) error {
	_, err := r.run(ctx, false)
	return err
}

// Drain moves everything that is due now and returns: when nothing is left but
// what waits for a time, an operator, an unavailable destination or another
// relay. It is one deterministic pass, for tests and for relay --once. A database
// that fails does not stop the others: Drain returns its error together with the
// report on the rest. It also fails when ctx is done before the pass is.
//
// A pass that other relays, errors, retries or new events keep from completing gives up after two
// leases without progress. DrainReport.Left then counts the pending events.
func (r *Relay) Drain(ctx context.Context) (spec.DrainReport, error) {
	reports, err := r.run(ctx, true)
	return reports, errors.Join(err, ctx.Err())
}

func (r *Relay) run(ctx context.Context, once bool) (spec.DrainReport, error) {
	s := newSupervisor(ctx, r, once)
	r.lifecycle.Lock()
	r.supervisor = s
	s.follow(r.topology.Load())
	r.lifecycle.Unlock()
	defer func() {
		r.lifecycle.Lock()
		defer r.lifecycle.Unlock()
		r.supervisor = nil
	}()
	return s.wait()
}

// Alive asks the loop of each database for a sign of life, and returns an error if one gives
// none before ctx is done. It needs no database and no broker. It finds a loop that hangs,
// which only a restart cures.
func (r *Relay) Alive(ctx context.Context) error {
	for _, p := range r.topology.Load().pumps {
		if p.Loop.Serving.Load() && !p.Loop.Send(ctx, func() {}) && p.Loop.Serving.Load() {
			return fmt.Errorf("database %q: the relay's loop does not answer", p.DB.Name)
		}
	}
	return nil
}

func addReport(d *spec.DrainReport, database string, o spec.DrainReport) {
	d.Delivered += o.Delivered
	d.Dead += o.Dead
	d.Dropped += o.Dropped
	for _, l := range o.Left {
		l.Database = database
		d.Left = append(d.Left, l)
	}
}
