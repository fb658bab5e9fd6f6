package operate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/relay/spec"
)

// # Confirming a pause
//
// A relay learns of a pause with its next read, and sends from its buffer until then. Once it has
// read the pause and its batches with paused events have returned, it says so in its lease. The
// operator waits for that from every relay that delivers. No other relay can send a paused event:
// a standby reads the outbox before it sends, and so does a relay whose lease has expired.
//
// Seeing no relay confirms nothing, because the leases may be where the operator does not look.

// Confirmation waits until the relays obey a pause.
type Confirmation struct {
	// Outbox has the pause, and Hub is the schema of its leases where that is another.
	Outbox Outbox
	Hub    string
	// Lease is the lease time of a relay that has not renewed yet.
	Lease time.Duration
	// ReadEvery is the longest time between two reads of a relay.
	ReadEvery time.Duration
	// PublishTimeout is how long a batch may be in flight.
	PublishTimeout time.Duration
	// Within is how long a relay may take beyond ReadEvery. The least is 20s, and twice PublishTimeout.
	Within time.Duration
}

// Evidence is what the leases have shown of a pause.
type Evidence struct {
	// Confirmed says that some relay delivers, and that each one obeys the pause.
	Confirmed bool `json:"confirmed,omitempty"`
	// NoRelay says that no relay that delivers was seen.
	NoRelay bool `json:"no_relay,omitempty"`
}

// Warnings says why a pause that has not failed is not confirmed either.
func (e Evidence) Warnings() (all []string) {
	if e.NoRelay {
		all = append(all, "no relay that delivers was seen, so none has confirmed the pause. A relay that starts later obeys it. "+
			"If one is running now, check that you named its database, and its pattern of schemas if it has one")
	}
	return all
}

// Await waits for every relay that delivers, and fails if one does not confirm the pause in time.
func (c Confirmation) Await(ctx context.Context, t Target) (Evidence, error) {
	began, limit := time.Now(), c.ReadEvery+max(c.Within, confirmWithin, 2*c.PublishTimeout)
	for {
		waited := time.Since(began)
		silent, e, err := c.look(ctx, t)
		switch {
		case errors.Is(err, errResumed):
			return Evidence{}, fmt.Errorf("confirm the pause of %s: %w", t, err)
		case err != nil:
			return Evidence{}, fmt.Errorf("the pause of %s is stored, but not confirmed: %w", t, err)
		case len(silent) == 0:
			return e, nil
		case waited >= limit:
			return e, errclass.Hint(fmt.Errorf("the pause of %s is stored, but its events may still be sent: no confirmation within %v from %s",
				t, limit, strings.Join(silent, ", ")), `see "postrider status", and pause again to wait longer`)
		}
		if !xtime.Sleep(ctx, confirmEvery) {
			return Evidence{}, fmt.Errorf("the pause of %s is stored, but not confirmed: %w", t, ctx.Err())
		}
	}
}

// obeyed returns the first pauses that every relay has confirmed. What cannot be read is not confirmed.
func (c Confirmation) obeyed(ctx context.Context) (all []Target) {
	const most = 20 // each takes some queries
	controls, _ := c.Outbox.Backend.Monitor().Controls(ctx)
	pauses := Pauses(controls)
	for _, p := range pauses[:min(len(pauses), most)] {
		if _, e, _ := c.look(ctx, TargetOf(p)); e.Confirmed {
			all = append(all, TargetOf(p))
		}
	}
	return all
}

// look reads the leases once. silent names the relays that deliver and have yet to confirm the pause.
func (c Confirmation) look(ctx context.Context, t Target) (silent []string, e Evidence, err error) {
	leases, err := c.delivering(ctx)
	if err == nil && len(leases) == 0 && c.Hub == "" {
		if c.Hub, err = HubOf(ctx, c.Outbox, ""); err == nil && c.Hub != "" {
			leases, err = c.delivering(ctx)
		}
	}
	if err != nil || len(leases) == 0 {
		return nil, Evidence{NoRelay: true}, err
	}
	names, err := c.names(ctx, t)
	if err != nil {
		return nil, e, err
	}
	for _, l := range leases {
		if fleet := l.report().Fleet; fleet == nil || !slices.ContainsFunc(names, fleet.Obeys.Has) {
			silent = append(silent, fmt.Sprintf("relay %s on %q", l.Instance, l.Host))
		}
	}
	e.Confirmed = len(silent) == 0
	return silent, e, nil
}

// delivering returns the live relays that own lanes or compete.
func (c Confirmation) delivering(ctx context.Context) ([]Lease, error) {
	monitor := Waits{Outbox: c.Outbox, Hub: c.Hub}.monitor()
	owners, err := monitor.LaneOwners(ctx)
	if err != nil {
		return nil, err
	}
	leases, err := monitor.Leases(ctx)
	active := slices.Collect(maps.Values(owners))
	leases = slices.DeleteFunc(leases, func(l Lease) bool {
		return l.expired(c.Lease) || !slices.Contains(active, l.Instance) && !strings.HasPrefix(l.Claim, spec.ClaimCompeting)
	})
	// A competing relay that yields to a rival reads nothing. Without a rival, it may have taken over.
	yields := func(l Lease) bool {
		return slices.Contains(l.report().Unreachable, selfreport.Yields) && !slices.Contains(active, l.Instance)
	}
	if rivals := slices.DeleteFunc(slices.Clone(leases), yields); len(rivals) > 0 {
		leases = rivals
	}
	return leases, err
}

// names returns the forms in which a relay may know the pause. A relay of several schemas puts the
// schema before the name of a topic.
func (c Confirmation) names(ctx context.Context, t Target) (names []selfreport.Pause, _ error) {
	controls, err := c.Outbox.Backend.Monitor().Controls(ctx)
	if err != nil {
		return nil, err
	}
	pauses := Pauses(controls)
	at := slices.IndexFunc(pauses, func(p storeapi.Control) bool { return TargetOf(p) == t })
	if at < 0 {
		return nil, errclass.Hint(errResumed, `"postrider audit" shows who resumed it`)
	}
	for _, prefix := range []string{"", naming.EverySchema, naming.SchemaPrefix(c.Outbox.Backend.Traits().Schema)} {
		names = append(names, selfreport.Pause{Kind: t.Kind, Name: prefix + pauses[at].Name, Since: pauses[at].Since.UnixMicro()})
	}
	return names, nil
}

var errResumed = errors.New("it has been resumed meanwhile")
