package failover

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
)

const (
	// Patience is how long a node may fail before it is left.
	Patience = 3 * time.Second
	// partialPause is the least time between two moves while other destinations are served. The
	// failing destination may be missing on every node.
	partialPause = time.Minute
	// maxFailing bounds the destinations whose outages are timed.
	maxFailing = 1000
)

// Outage decides when a client leaves its node. The zero value is ready, and safe for concurrent use.
type Outage struct {
	mu      sync.Mutex
	failing map[string]time.Time // since when, by destination
	served  time.Time
	left    time.Time
}

// Record takes the results of a call that started at began, and reports whether to leave the node now.
func (o *Outage) Record(ctx context.Context, destination string, began time.Time, results ...error) (leave bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if slices.Contains(results, nil) {
		o.served = time.Now()
		delete(o.failing, destination)
		return false
	}
	onFormerNode := began.Before(o.left)
	cancelled := errors.Is(ctx.Err(), context.Canceled)
	if onFormerNode || cancelled || !slices.ContainsFunc(results, MayBeTheNode) {
		return false
	}
	since := o.failingSince(destination, began)
	if time.Since(since) < Patience {
		return false
	}
	servesOthers := o.served.After(since)
	if servesOthers && time.Since(o.left) < partialPause {
		return false
	}
	o.left = time.Now()
	o.failing = map[string]time.Time{destination: o.left}
	return true
}

func (o *Outage) failingSince(destination string, began time.Time) time.Time {
	if since, ok := o.failing[destination]; ok {
		return since
	}
	if o.failing == nil {
		o.failing = map[string]time.Time{}
	}
	if len(o.failing) < maxFailing {
		o.failing[destination] = began
	}
	return began
}

// MayBeTheNode reports whether an event has failed, and not for a fault of its own.
func MayBeTheNode(err error) bool {
	ofTheEvent := errclass.IsPermanent(err) || errclass.IsRejected(err)
	return err != nil && !ofTheEvent && !errors.Is(err, errclass.ErrHeld)
}
