package rebuilding

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/xtime"
)

// # The gate
//
// A call begins only if a look at the record has found none, and that look began less than
// viewLifetime ago, or after the call was counted. A process that sees a record signals for as long as
// it counts a call. So no call runs once the signals have stood still for [Quiet], unless its process
// has died or lost the database. The command finds such a call by its entry in the inbox.

const (
	// Poll is how often a record is read while it exists, and idlePoll while there is none.
	// A consumer that can be rebuilt thus reads one row of its database each second, even when it is idle.
	Poll     = 250 * time.Millisecond
	idlePoll = time.Second
	// noAccessPoll keeps a consumer that lacks the tables from filling the server's log.
	noAccessPoll = 30 * time.Second
	viewLifetime = 2 * time.Second
	// Quiet is longer than viewLifetime, and than several polls.
	Quiet = 3 * time.Second
	// reachTimeout bounds the check of the handler's address.
	reachTimeout = 10 * time.Second
	// statementTimeout leaves a connection that fell silent.
	statementTimeout = 10 * time.Second
)

// ErrHeld is the error of a call that a rebuild holds back.
var ErrHeld = brokerapi.ErrRebuild

// Gate keeps one process of a consumer from delivering while a rebuild exists. It is safe for concurrent use.
type Gate struct {
	store    Store
	consumer string
	calls    atomic.Int64
	// checked is the [Record].Started whose handler this process has last checked. Only Serve uses it.
	checked int64
	checks  sync.WaitGroup

	mu   sync.Mutex
	view view
}

// view is the result of one look at the record.
type view struct {
	record   Record
	began    time.Time
	noAccess bool
}

func (v view) isFresh() bool {
	if v.noAccess {
		return time.Since(v.began) < noAccessPoll+viewLifetime
	}
	return time.Since(v.began) < viewLifetime
}

// NewGate does no I/O.
func NewGate(s Store, consumer string) *Gate { return &Gate{store: s, consumer: consumer} }

// During runs a call, or returns [ErrHeld] or the database's error. A nil gate is always open.
func (g *Gate) During(ctx context.Context, call func() error) error {
	if g == nil {
		return call()
	}
	if v := g.lastView(); v.record.Exists() && v.isFresh() { // a call that waits must not be counted
		return ErrHeld
	}
	g.calls.Add(1)
	defer g.calls.Add(-1)
	v := g.lastView()
	if !v.isFresh() {
		var err error
		if v, err = g.look(ctx); err != nil {
			return fmt.Errorf("look for a rebuild: %w", err)
		}
	}
	if v.record.Exists() {
		return ErrHeld
	}
	return call()
}

func (g *Gate) lastView() view {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.view
}

// look takes missing tables and privileges for no rebuild, because the command begins none that the
// consumer does not answer.
func (g *Gate) look(ctx context.Context) (view, error) {
	began := time.Now()
	record, err := g.store.Record(ctx, g.consumer)
	g.mu.Lock()
	defer g.mu.Unlock()
	v := view{record: record, began: began, noAccess: errors.Is(err, ErrNoAccess) && !g.view.record.Exists()}
	if err != nil && !v.noAccess {
		return view{}, err
	}
	if !began.Before(g.view.began) {
		g.view = v
	}
	return v, nil
}

// Serve answers the command, and applies a list whenever no other process does, until ctx ends.
func (g *Gate) Serve(ctx context.Context, h Handler, log *slog.Logger) {
	defer g.checks.Wait()
	lease, held := NewLease(g.store), false
	for pause := time.Duration(0); xtime.Sleep(ctx, pause); {
		v, owned, err := g.answer(ctx, lease, h)
		if err == nil && v.record.Exists() != held {
			if held = !held; held {
				log.Info("a rebuild holds the consumer", "handler", v.record.Handler)
			} else {
				log.Info("the rebuild has ended")
			}
		}
		if owned {
			err = applyList(ctx, lease, h, log)
		}
		switch {
		case err != nil && held && ctx.Err() == nil:
			log.Warn("the rebuild is interrupted, and will be continued", "error", err)
			pause = idlePoll
		case v.noAccess:
			pause = noAccessPoll
		case held:
			pause = Poll
		default:
			pause = idlePoll
		}
	}
}

// answer reads the record, and reports whether this process is to apply its list.
func (g *Gate) answer(serving context.Context, lease *Lease, h Handler) (v view, owned bool, err error) {
	ctx, cancel := context.WithTimeout(serving, statementTimeout)
	defer cancel()
	v, err = g.look(ctx)
	if err != nil || !v.record.Exists() {
		return v, false, err
	}
	r := v.record
	if r.Phase == Holding && r.Started != g.checked && h.Reach != nil {
		g.checked = r.Started
		g.calls.Add(1) // so the command waits for the result
		g.checks.Go(func() {
			defer g.calls.Add(-1)
			g.check(serving, r, h)
		})
	}
	switch {
	case r.Phase == Applying && h.standsBy():
	case r.Phase == Applying:
		owned, err = lease.Take(ctx, r)
	case r.Signals == 0 || g.calls.Load() > 0:
		err = g.store.Signal(ctx, g.consumer)
	}
	return v, owned && err == nil, err
}

// check objects to a rebuild whose list this process could not deliver. The operator's machine may
// not reach the handler at all.
func (g *Gate) check(ctx context.Context, r Record, h Handler) {
	reaching, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	err := h.Reach(reaching, r.Branch)
	if err == nil {
		return
	}
	r.Cause = cmp.Or(errclass.CleanText(err.Error(), errclass.MaxErrorBytes), "unknown error")
	for again := ctx.Err() == nil; again; again = xtime.Sleep(ctx, Poll) {
		objecting, cancel := context.WithTimeout(ctx, statementTimeout)
		err := g.store.Object(objecting, r)
		cancel()
		if err == nil {
			return
		}
	}
}
