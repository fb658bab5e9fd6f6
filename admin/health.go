package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/relay"
)

// statusTimeout bounds what a request waits for the databases.
const statusTimeout = 5 * time.Second

// health answers the three checks.
type health struct {
	scrub      func(string) string
	relay      Relay
	stallAfter time.Duration
	started    time.Time
	ready      atomic.Bool // latched: see readyz
	statuses   shared[relay.Status]
}

func newHealth(r Relay, cfg Config) *health {
	return &health{relay: r, stallAfter: cfg.StallAfter, scrub: cfg.Scrub, started: time.Now(), statuses: newShared[relay.Status]()}
}

func (h *health) healthz(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), statusTimeout)
	defer cancel()
	answer(w, h.relay.Alive(ctx))
}

// readyz asks the databases only until one was reached. From then on the answer is yes
// without asking: neither an outage nor one broken database is a reason to take a relay out.
// What [relay.Relay.Ready] reports is, because waiting does not cure it.
func (h *health) readyz(w http.ResponseWriter, r *http.Request) {
	if r, ok := h.relay.(interface{ Ready() error }); ok {
		if err := r.Ready(); err != nil {
			answer(w, errors.New(h.scrub(err.Error())))
			return
		}
	}
	if h.ready.Load() {
		h.answerReady(w)
		return
	}
	databases := h.status(r.Context()).Databases
	reached := func(d relay.DatabaseStatus) bool { return d.Reached || d.Server != "" }
	if len(databases) > 0 && !slices.ContainsFunc(databases, reached) {
		answer(w, fmt.Errorf("database %q not reached yet", databases[0].Name))
		return
	}
	h.ready.Store(true)
	h.answerReady(w)
}

// answerReady says yes, and which brokers have not answered. No other relay reaches those either.
func (h *health) answerReady(w http.ResponseWriter) {
	answer(w, nil)
	for _, b := range h.relay.Brokers() {
		if !b.Reached {
			fmt.Fprintf(w, "but broker %q not reached yet\n", b.Name)
		}
	}
}

func (h *health) progressz(w http.ResponseWriter, r *http.Request) {
	for _, d := range h.status(r.Context()).Databases {
		if err := h.stalled(d); err != nil {
			answer(w, err)
			return
		}
	}
	answer(w, nil)
}

// stalled returns why a database makes no progress. Held events are no stall:
// they wait for a time or for an operator, and have an alert of their own.
//
// Each relay answers for its own lanes. The counts of the table are of all lanes,
// so they say something about this relay only where it is alone: another may just
// be sending what is old there, or hang while this one settles.
func (h *health) stalled(d relay.DatabaseStatus) error {
	since := slices.MaxFunc([]time.Time{h.started, d.Added, d.LastSettle}, time.Time.Compare)
	quiet := time.Since(since)
	if quiet < h.stallAfter {
		return nil
	}
	switch {
	case d.Report == nil && d.Error != "":
		return fmt.Errorf("database %q cannot be used, nothing settled for %s", d.Name, quiet.Round(time.Second))
	case !d.DueSince.IsZero() && time.Since(d.DueSince) >= h.stallAfter:
		return fmt.Errorf("database %q: events due in %d lanes, nothing settled for %s", d.Name, d.Lanes, quiet.Round(time.Second))
	case len(d.Relays) <= 1 && d.Report != nil && d.Report.PendingEvents > d.Report.HeldEvents &&
		d.Report.OldestPendingSeconds >= h.stallAfter.Seconds():
		return fmt.Errorf("database %q: %d events due, nothing settled for %s",
			d.Name, d.Report.PendingEvents-d.Report.HeldEvents, quiet.Round(time.Second))
	}
	return nil
}

// status is shared because the checks need no token. The page shares it too: two counts
// at once are all the connections that PostgreSQL's store fetches and settles with.
func (h *health) status(ctx context.Context) relay.Status {
	return h.statuses.get(ctx, statusTimeout, h.relay.Status)
}

func answer(w http.ResponseWriter, err error) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintln(w, err)
		return
	}
	fmt.Fprintln(w, "ok")
}

// shared asks the databases for one request at a time; those that waited meanwhile share
// the next answer. Each of many at once would take a connection that settles and leases
// wait for.
type shared[T any] struct {
	turn  chan struct{} // held by the request that asks
	began time.Time     // when it began to
	last  T
}

func newShared[T any]() shared[T] { return shared[T]{turn: make(chan struct{}, 1)} }

// get returns an answer that was asked for after the call began. Nobody may change it.
func (s *shared[T]) get(ctx context.Context, timeout time.Duration, ask func(context.Context) T) T {
	came := time.Now()
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	if !s.began.After(came) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		defer cancel()
		s.began = time.Now()
		s.last = ask(ctx)
	}
	return s.last
}
