package modeltest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay"
)

// # Branches
//
// The histories of check_test.go, with routes that have branches and keep changing. The rules:
//
//  1. No wrong place: a copy reaches the place of its branch, as it was written, and only if some
//     version of the routes sends its event there.
//  2. Nothing lost: some version that was in force while an event waited has been carried out in
//     full. Each of its places has the event, or has refused it for good. If it has no place, the
//     event is dropped or a dead letter, as that version says, unless a missing branch has taken it.
//     So a branch that all versions have never misses an event, whatever step an operator follows.
//  3. In order: at each place, first deliveries keep the order of model_test.go. That holds for the
//     events which the routes that settled them send there. A relay without a lease may still be
//     sending an event by a plain route after another relay's branches have passed it over.
//  4. Without a fault, no place gets an event twice. Changing the routes is no fault.
//
// A branch ends only by name. One that is merely missing from a version goes on taking events by its
// earlier conditions. operator_test.go has what an operator can give up on purpose.
func TestModel_BranchesKeepTheGuarantees(t *testing.T) {
	t.Parallel()
	editing := []string{"edit routes", "edit routes", "roll", "roll", "revert routes", "follow", "follow", "paste again", "undo retire"}
	rapid.Check(t, func(rt *rapid.T) {
		var h history
		switch rapid.SampledFrom([]string{"fixed routes", "restores", "retirements", "faultless", "faults", "leaseless", "leaseless"}).Draw(rt, "kind") {
		case "fixed routes":
			h = drawHistory(rt, writing, joining, failing, breaking)
			h.leases = true
		case "restores":
			h = drawHistory(rt, writing, joining, failing, []string{"backup", "backup", "restore", "restore", "promotion"})
			h.leases = true
		case "retirements":
			h = drawHistory(rt, writing, joining, failing, []string{"retire", "retire", "follow"})
			h.leases = true
		case "faultless":
			h = drawHistory(rt, writing, editing, joining, failing)
			h.leases = true
		case "faults":
			h = drawHistory(rt, writing, editing, joining, failing, breaking)
			h.leases = true
		case "leaseless": // each relay believes that it owns every lane
			h = drawHistory(rt, writing, editing, failing, []string{"restart", "losses", "pause"})
			h.relays = 3
			h.steps = append([]step{{op: "losses", lasts: time.Second}}, h.steps...)
		}
		h.branches, h.tails, h.floors = rapid.Uint64Min(1).Draw(rt, "routes"), rapid.Bool().Draw(rt, "tails"), rapid.IntRange(0, 3).Draw(rt, "floors") == 3
		h.maxAttempts, h.resolves, h.perEvent = 0, false, min(h.perEvent, 50*time.Millisecond)
		h.steps = withTrickle(rt, h.steps)
		h.must(t, rt)
	})
}

// describeEvent gives an event what the conditions of branches look at.
func describeEvent(row *relay.Row, n int) {
	row.Type = []string{"paid", "sent", "paid.late"}[n%3]
	if n%2 == 0 {
		row.Headers = map[string]string{"region": []string{"eu", "us"}[n/2%2]}
	}
}

// answer is the verdict of the places. An outage and an event's fate concern one of them each.
func (o *rerouting) answer(e relay.Event) error {
	w := o.world
	w.mu.Lock()
	down := time.Now().Before(w.down[map[string]string{"x": "a", "y": "b"}[e.Destination]])
	w.mu.Unlock()
	if down {
		return relay.Unavailable(errors.New("connection refused"))
	}
	if e.Destination != fatedPlace(e.Topic) {
		return nil
	}
	e.Topic = "" // which is never down
	return w.verdict(e)
}

func fatedPlace(topic string) string { return map[string]string{"a": "x", "b": "y"}[topic] }

// checkCopy refuses the copies of some events for a while.
func (w *world) checkCopy(row relay.Row) error {
	if w.leavesOut(string(row.Payload)) {
		return errors.New("constraint violated")
	}
	return nil
}

// arrival is an event at a place.
type arrival struct{ place, body string }

// outcome is what the tables say about an event in the end.
type outcome struct {
	gone          time.Time // its own row had left by then
	dead, dropped bool
	places        []string // to which the history says that it went
}

// check returns every breach of the rules.
func (o *rerouting) check() (breaches []string) {
	breach := func(format string, args ...any) { breaches = append(breaches, fmt.Sprintf(format, args...)) }
	w, events := o.world, map[string]*written{}
	for _, e := range w.model.events {
		events[e.body()] = e
	}
	first, log := map[arrival]int{}, w.server.Log()
	for i, a := range log {
		e, at := events[string(a.Payload)], arrival{a.Event.Destination, string(a.Payload)}
		if first[at] == 0 {
			first[at] = i + 1
		} else if !w.model.faulty {
			earlier := log[first[at]-1]
			breach("duplicate without a fault: %v, by %q on %s and by %q on %s", at, earlier.Branch, earlier.At.Format(time.StampMilli), a.Branch, a.At.Format(time.StampMilli))
		}
		switch {
		case e == nil || e.committed.IsZero():
			breach("invented: %v", at)
		case a.Topic != e.row.Topic || a.Event.Key != e.row.Key.Key || a.Identity != e.row.EventID.String():
			breach("changed: %v arrived as topic %q, key %q", at, a.Topic, a.Event.Key)
		case a.Branch != "" && !strings.HasPrefix(a.Branch, at.place),
			!slices.ContainsFunc(o.inForce(e, a.At), func(v *version) bool {
				return slices.Contains(v.placesOf(e.row), at.place) || slices.Contains(o.carriedBy(v, e.row, a.At), at.place)
			}):
			breach("wrong place: %v by the branch %q", at, a.Branch)
		}
	}
	outcomes := o.outcomes(events, first, breach)
	if w.deploy != nil {
		breaches = append(breaches, w.deploy.holes(first, outcomes)...)
	}
	for _, e := range w.model.events {
		out := outcomes[e.body()]
		has := func(place string) bool {
			refused := out.dead && e.fate.final && place == fatedPlace(e.row.Topic)
			return first[arrival{place, e.body()}] > 0 || refused || o.operator.gaveUp(e, place, out.gone)
		}
		carriedOut := func(v *version) bool {
			all := v.placesOf(e.row)
			if len(all) == 0 {
				return v.drop && out.dropped || !v.drop && out.dead || slices.ContainsFunc(o.carriedBy(v, e.row, out.gone), has)
			}
			return !slices.ContainsFunc(all, func(place string) bool { return !has(place) })
		}
		if !e.committed.IsZero() && !e.erased && !slices.ContainsFunc(o.inForce(e, out.gone), carriedOut) {
			breach("lost: %s, of type %q with %v: %+v", e.body(), e.row.Type, e.row.Headers, out)
		}
	}
	for _, place := range places {
		arrived := slices.DeleteFunc(slices.Clone(w.model.events), func(e *written) bool {
			at, out := first[arrival{place, e.body()}], outcomes[e.body()]
			if at == 0 || out.dead {
				return true
			}
			passedOver := log[at-1].Branch == "" && !slices.Contains(out.places, place)
			return passedOver && w.model.faulty
		})
		for _, a := range arrived {
			for _, b := range arrived {
				// Copies have other ids, so those no longer tell the order within one promotion.
				together := scheduled(a) && scheduled(b) && (a.tx == b.tx || a.row.Queued.Equal(b.row.Queued))
				if !together && a.precedes(b) && first[arrival{place, a.body()}] > first[arrival{place, b.body()}] {
					late, early := log[first[arrival{place, a.body()}]-1], log[first[arrival{place, b.body()}]-1]
					breach("out of order: at %s, %s by %q after %s by %q, on %s", place, a.body(), late.Branch, b.body(), early.Branch, early.At.Format(time.StampMilli))
				}
			}
		}
	}
	for _, v := range w.server.Violations() {
		breach("violation: %s", v)
	}
	breaches = append(breaches, o.operator.breaches...)
	if len(breaches) > 0 {
		breach("the versions of the routes:\n%v\nthe operator's commands:\n%s", o.versions, strings.Join(o.operator.ran, "\n"))
	}
	return breaches
}

// outcomes reads the tables, by payload.
func (o *rerouting) outcomes(events map[string]*written, first map[arrival]int, breach func(string, ...any)) map[string]outcome {
	all := map[string]outcome{}
	note := func(row relay.Row, at time.Time, dead, dropped bool) {
		body := string(row.Payload)
		out := all[body]
		if out.gone.IsZero() || at.Before(out.gone) {
			out.gone = at
		}
		if _, branch := naming.CutBranch(row.Topic); !dead && !dropped {
			out.places = append(out.places, placeOf(branch))
		}
		all[body], events[body].row.Queued = outcome{out.gone, out.dead || dead, out.dropped || dropped, out.places}, row.Queued
	}
	for _, d := range o.world.db.Delivered() {
		_, branch := naming.CutBranch(d.Topic)
		dropped := d.LastError == storeapi.DroppedNote
		if note(d.Row, d.At, false, dropped); !dropped && first[arrival{placeOf(branch), string(d.Payload)}] == 0 {
			breach("lost: %s is in the history for the branch %q, and never was accepted", d.Payload, branch)
		}
	}
	for _, d := range o.world.db.Dead() {
		note(d.Row, d.At, true, false)
		_, branch := naming.CutBranch(d.Topic)
		cancelled := o.operator.cancelled[arrival{placeOf(branch), string(d.Payload)}]
		if !events[string(d.Payload)].fate.final && !strings.Contains(d.Cause, "no branch takes") && !cancelled {
			breach("dead without a reason: %s (%s)", d.Payload, d.Cause)
		}
	}
	for _, row := range o.world.db.Pending() {
		breach("left behind: %s in %q", row.Payload, row.Topic)
	}
	return all
}

// inForce returns the versions that may have decided about an event until some time. After a fault,
// a relay may act late on any version that it has had.
func (o *rerouting) inForce(e *written, until time.Time) []*version {
	return slices.DeleteFunc(slices.Clone(o.versions), func(v *version) bool {
		return v.from.After(until) || !o.world.model.faulty && !v.until.IsZero() && v.until.Before(e.committed)
	})
}

// carriedBy returns the places of the branches that a version does not name, and that take an event
// by another version which some relay has had until then. A deployer ends all branches by name.
func (o *rerouting) carriedBy(v *version, row relay.Row, until time.Time) (all []string) {
	if v.plain || o.world.deploy != nil {
		return nil
	}
	for _, other := range o.versions {
		if other.plain || other.from.After(until) {
			continue
		}
		for _, place := range other.placesOf(row) {
			if i := slices.Index(places[:], place); !v.knows(branchName(i, other.branches[i].renames)) {
				all = append(all, place)
			}
		}
	}
	return all
}
