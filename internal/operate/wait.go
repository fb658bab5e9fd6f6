package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/relay/spec"
)

// # Ending a wait
//
// A relay waits before it probes a destination that is down, for up to an hour if that has asked
// for it. The wait is in the relay's memory, and in the report of its lease. To end it, an operator
// writes a probe request into the table of pauses, which every fetch reads. A relay obeys each
// request once. The operator watches the reports until the waits are gone, and removes the request.
//
// A request pauses nothing, in any release. One that a killed command leaves behind is not obeyed
// again, and the next End for that destination removes it.

// Waits finds and ends the waits of destinations.
type Waits struct {
	// Outbox gets the request, and Hub is the schema of its leases where that is another.
	Outbox Outbox
	Hub    string
	// Lease is the relays' lease time. A relay that has been silent for longer is ignored.
	Lease time.Duration
}

const (
	// confirmWithin allows for a poll and a renewal, and is shorter than a request of the page may take.
	confirmWithin = 20 * time.Second
	confirmEvery  = 100 * time.Millisecond
)

// waitID names the wait of one destination in one relay.
type waitID struct{ instance, broker, destination string }

// Exist reports whether End would have a wait to end.
func (w Waits) Exist(ctx context.Context, t Target) (bool, error) {
	waits, err := w.find(ctx, t)
	return len(waits) > 0, err
}

// End makes the relays probe a destination now. ended says that they waited, and have all reported
// that this wait is over. It is an error if the destination has failed again by then.
func (w Waits) End(ctx context.Context, t Target, by Actor) (ended bool, err error) {
	waits, err := w.find(ctx, t)
	switch {
	case err != nil || t.Kind != "destination":
	case len(waits) == 0:
		err = w.Outbox.Backend.Writer().RemoveProbeRequest(ctx, t)
	default:
		if err = w.Outbox.admit(ctx, by); err == nil {
			err = w.request(ctx, t, by, waits)
		}
	}
	return err == nil && len(waits) > 0, err
}

// find returns the waits of the relays that deliver. A standby reads no request.
func (w Waits) find(ctx context.Context, t Target) (waits map[waitID]selfreport.Outage, err error) {
	if t.Kind != "destination" {
		return nil, nil //nolint:nilnil // only destinations have waits
	}
	leases, err := w.monitor().Leases(ctx)
	if err != nil {
		return nil, err
	}
	owners, err := w.monitor().LaneOwners(ctx)
	if err != nil {
		return nil, err
	}
	waits, active := map[waitID]selfreport.Outage{}, slices.Collect(maps.Values(owners))
	for _, l := range leases {
		if w.Lease > 0 && l.Silent > w.Lease || !slices.Contains(active, l.Instance) && !strings.HasPrefix(l.Claim, spec.ClaimCompeting) {
			continue
		}
		for _, o := range l.report().Outages {
			if t.Name != o.Destination && t.Name != o.FullName() {
				continue
			}
			if o.RetrySeconds > 0 {
				waits[waitID{l.Instance, o.Broker, o.Destination}] = o
			}
		}
	}
	return waits, nil
}

func (w Waits) monitor() Monitor {
	if w.Hub == "" {
		return w.Outbox.Backend.Monitor()
	}
	return w.Outbox.Backend.InSchema(w.Hub).Monitor()
}

// report is zero if it cannot be read, for which "status" has a concern.
func (l Lease) report() selfreport.Report {
	r, _ := selfreport.Decode(l.Member)
	return r
}

// request keeps a probe request in the table until the waits are over.
func (w Waits) request(ctx context.Context, t Target, by Actor, waits map[waitID]selfreport.Outage) (err error) {
	writer := w.Outbox.Backend.Writer()
	if err := writer.RequestProbe(ctx, t, by); err != nil {
		return fmt.Errorf("resume %s: %w", t, err)
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), confirmWithin)
		defer cancel()
		if removeErr := writer.RemoveProbeRequest(ctx, t); removeErr != nil {
			err = errors.Join(err, fmt.Errorf("remove the probe request for %s: %w", t, removeErr))
		}
	}()
	waits = maps.Clone(waits)
	var again error
	for deadline := time.Now().Add(confirmWithin); len(waits) > 0; {
		if time.Now().After(deadline) {
			return errclass.Hint(fmt.Errorf("not every relay has confirmed within %v that the wait of %s is over", confirmWithin, t),
				`see "postrider status", and try again`)
		}
		if !xtime.Sleep(ctx, confirmEvery) {
			return ctx.Err()
		}
		leases, err := w.monitor().Leases(ctx)
		if err != nil {
			return err
		}
		for _, l := range leases {
			again = cmp.Or(again, removeEnded(waits, l, t))
		}
	}
	return again
}

// removeEnded removes the waits that a relay's report shows to be over. The error says that a new
// wait has followed.
func removeEnded(waits map[waitID]selfreport.Outage, l Lease, t Target) (again error) {
	report := l.report()
	for id, before := range waits {
		at := slices.IndexFunc(report.Outages, func(o selfreport.Outage) bool { return o.FullName() == before.FullName() })
		if id.instance != l.Instance || at < 0 && report.Partial || at >= 0 && report.Outages[at].WaitID == before.WaitID {
			continue
		}
		if delete(waits, id); at >= 0 && report.Outages[at].RetrySeconds > 0 {
			o := report.Outages[at]
			again = errclass.Hint(fmt.Errorf("%s was tried and is still down: %s", t, o.Cause),
				fmt.Sprintf("the next try is in %v", time.Duration(o.RetrySeconds)*time.Second))
		}
	}
	return again
}
