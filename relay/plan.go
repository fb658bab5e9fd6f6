package relay

import (
	"sync"
	"sync/atomic"

	"github.com/postrider/postrider/internal/stored/selfreport"
)

// plan is what a reload may change about a pump without stopping it.
type plan struct {
	routes []*route // those that may match events of its database
	share  share
	// announced are the routes as the other relays see them.
	announced []selfreport.Route
	branches  selfreport.Branches

	applied     chan struct{} // closed when no earlier plan is in use
	markApplied func()
}

func newPlan(cfg *Config, database string, all []*route) *plan {
	var routes []*route
	for _, r := range all {
		if r.Database == "" || r.Database == database {
			routes = append(routes, r)
		}
	}
	applied := make(chan struct{})
	return &plan{
		routes: routes, share: shareOf(cfg, routes), announced: announcedRoutes(cfg, database, routes),
		branches: announcedBranches(cfg, routes), applied: applied, markApplied: sync.OnceFunc(func() { close(applied) }),
	}
}

// plans passes the latest plan to a pump's loop. It is safe for concurrent use.
type plans struct {
	latest atomic.Pointer[plan]
	inUse  atomic.Bool // the pump has opened its store and has not stopped
}

// offer makes p the latest plan. A pump that is not in use reads it before it sends anything.
func (s *plans) offer(p *plan) {
	if s.latest.Store(p); !s.inUse.Load() {
		p.markApplied()
	}
}

// use marks the time in which the pump may send events.
func (s *plans) use() (end func()) {
	s.inUse.Store(true)
	return func() {
		s.inUse.Store(false)
		s.latest.Load().markApplied()
	}
}
