package switchover

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/db/sighting"
)

// # Shared probes
//
// A login costs a server more than all else that an idle relay does. So trackers whose own probes
// have reached the same process at the same address take turns in asking whether that still holds.
// Another tracker's probe can only confirm the present server. In any other case, a tracker opens
// its own.
//
// A pooler may send each database to another server, so nothing is shared behind one. In case a
// pooler passes for the server, each tracker still opens its own probe every ownEvery.

const ownEvery = 10 * time.Minute

// Route is where a URL leads at present.
type Route struct {
	// Address has all that selects the server. If it is empty, no probe is shared.
	Address string
	// Login has what selects the tables on that server.
	Login string
}

// DirectProbe is a [Probe] that can be shared.
type DirectProbe interface {
	// Process is like [Server].ID, but the same for all databases. It is empty behind a pooler,
	// and after an error.
	Process(context.Context) string
}

// Sharing lets a [Pooled] tracker share probes in checks whose context has a [sighting.Board].
// It must be called before the first check, and returns t.
func (t *Tracker) Sharing(route func(context.Context) Route) *Tracker {
	t.route = route
	return t
}

// ownProbe is what a tracker's latest probe has found. It is zero after a failure.
type ownProbe struct {
	Route
	process string
	at      time.Time
}

// probeOrShare returns the present server in place of a probe, if another tracker confirms it.
func (t *Tracker) probeOrShare(ctx context.Context) (w witness, err error) {
	board, ok := sighting.From(ctx)
	if !ok || t.route == nil {
		return t.probe(ctx, Route{})
	}
	route, last := t.route(ctx), t.own
	// A connection that the pool has given up may be the first sign of a move.
	settled := t.answer == t.witness.ID && t.Wants(t.witness.ID)
	if !settled || last.process == "" || last.Route != route || time.Since(last.at) > ownEvery {
		return t.probe(ctx, route)
	}
	probed := false
	unmoved := board.Ask(ctx, route.Address+"\n"+last.process, func() bool {
		probed = true
		w, err = t.probe(ctx, route)
		return t.own.process == last.process
	})
	switch {
	case probed:
		return w, err
	case unmoved && t.Wants(t.witness.ID):
		server := t.witness.Server
		server.Lineage = Lineage{} // an old end of the log would prove no handover
		return witness{Server: server}, nil
	}
	return t.probe(ctx, route)
}
