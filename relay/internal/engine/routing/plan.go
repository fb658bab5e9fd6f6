package routing

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/callctx"
	"github.com/postrider/postrider/relay/internal/spec"
)

// Plan is what a reload may change about a pump without stopping it.
type Plan struct {
	Routes []*Route // those that may match events of its database
	Share  Share
	// Announced are the routes as the other relays see them.
	Announced []selfreport.Route
	Branches  selfreport.Branches

	Applied     chan struct{} // closed when no earlier plan is in use
	MarkApplied func()
}

func NewPlan(cfg *spec.Config, database string, all []*Route) *Plan {
	var routes []*Route
	for _, r := range all {
		if r.Database == "" || r.Database == database {
			routes = append(routes, r)
		}
	}
	applied := make(chan struct{})
	return &Plan{
		Routes: routes, Share: shareOf(cfg, routes), Announced: announcedRoutes(cfg, database, routes),
		Branches: announcedBranches(cfg, routes), Applied: applied, MarkApplied: sync.OnceFunc(func() { close(applied) }),
	}
}

// Plans passes the latest plan to a pump's loop. It is safe for concurrent use.
type Plans struct {
	Latest atomic.Pointer[Plan]
	InUse  atomic.Bool // the pump has opened its store and has not stopped
}

// Offer makes p the latest plan. A pump that is not in use reads it before it sends anything.
func (s *Plans) Offer(p *Plan) {
	if s.Latest.Store(p); !s.InUse.Load() {
		p.MarkApplied()
	}
}

// Use marks the time in which the pump may send events.
func (s *Plans) Use() (end func()) {
	s.InUse.Store(true)
	return func() {
		s.InUse.Store(false)
		s.Latest.Load().MarkApplied()
	}
}

// Share is one database's part of the relay's limits. A reload changes it, in the loop.
type Share struct {
	Limits    driver.Limits
	Databases int   // the number among which Config.Memory is divided
	Budget    int64 // the bytes of the buffer, or of one competing claim
	// ResolveRoom is set aside for each batch that resolves its payloads (resolve.go). Room for
	// one such batch is always kept out of the budget.
	ResolveRoom int64
}

// shareOf returns the share of a database with these routes.
func shareOf(cfg *spec.Config, routes []*Route) Share {
	bytes, longest := max(1<<20, cfg.Memory/int64(len(cfg.Databases))), backoff.LongestRetry
	var resolveRoom int64
	for _, r := range routes {
		longest = max(longest, retryWithDefaults(r.Retry).Longest)
		if r.Resolve != "" {
			resolveRoom = bytes / resolveShare
		}
	}
	return Share{
		Limits:    driver.Limits{RowBytes: bytes, LongestWait: longest + longest/10},
		Databases: len(cfg.Databases), Budget: bytes - resolveRoom, ResolveRoom: resolveRoom,
	}
}

func (s *Share) Replace(next Share) { *s = next }

// Limit returns the context for one call of the store. It holds a copy of the limits, because a
// store must decode a reply with the limits of its query.
func (s *Share) Limit(ctx context.Context) context.Context { return callctx.WithLimits(ctx, s.Limits) }

// resolveShare is the part of the memory that is set aside for a call.
const resolveShare = 8
