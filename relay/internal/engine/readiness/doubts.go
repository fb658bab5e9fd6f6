package readiness

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// doubt is a reason for which a relay is not ready.
type doubt struct {
	broker string // whose first answer ends the doubt; "" for a destination
	proven bool   // otherwise the evidence is still awaited
	err    error
}

// Doubts passes the doubts of one database to other goroutines. It outlives a run.
type Doubts struct {
	list atomic.Pointer[[]doubt] // nil until the other relays have been asked
	lack atomic.Pointer[error]
}

// NoteLack is told of a recorded branch that the routes lack, or nil.
func (d *Doubts) NoteLack(err error) { d.lack.Store(&err) }

// replace reports whether the new doubts are the first that are proven.
func (d *Doubts) replace(list []doubt) (first bool) {
	before := d.proven()
	d.list.Store(&list)
	return before == nil && d.proven() != nil
}

func (d *Doubts) proven() error {
	if list := d.list.Load(); list != nil {
		return firstProven(*list)
	}
	return nil
}

func firstProven(list []doubt) error {
	if i := slices.IndexFunc(list, func(x doubt) bool { return x.proven }); i >= 0 {
		return list[i].err
	}
	return nil
}

// ErrNotAsked is why a relay is not ready until its first renewal has returned.
var ErrNotAsked = errors.New("the other relays have not been asked yet")

// Unready returns why a database keeps the relay from being ready. One that cannot be opened tells
// nothing about other relays, and so does not.
func (d *Doubts) Unready(checks *BrokerChecks, health *env.Health, routes routing.Table) error {
	if lack := d.lack.Load(); lack != nil && *lack != nil {
		return fmt.Errorf("%s (hint: %s)", errclass.SafeError(*lack), errclass.HintOf(*lack)) // a command that is cut would not work
	}
	unreached := func(broker string) bool {
		s := checks.state(broker, time.Time{})
		return !s.Reached && !s.failingSince.IsZero()
	}
	if list := d.list.Load(); list != nil {
		for _, x := range *list {
			if x.broker == "" || unreached(x.broker) {
				return x.err
			}
		}
		return nil
	}
	doubtful := health.Opened() || slices.ContainsFunc(routes.Brokers(), unreached)
	if doubtful && health.Unopened() == nil {
		return ErrNotAsked
	}
	return nil
}
