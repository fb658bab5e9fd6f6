package modeltest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/branchrecord"
	"github.com/postrider/postrider/internal/test/onetopic"
)

// # Rollouts
//
// An operator changes the routes one relay at a time, and the relays differ for long. The routes
// in force are the old ones for as long as a relay has them. The rules of branches_test.go hold
// for the routes in force alone, so a rollout that is undone has no effect. One rule is added:
//
//  5. No hole: once a branch has had an event of a key, it gets every later one that it takes,
//     until routes come into force that say otherwise.
//  6. The printed steps let a rollback go ahead: its relay becomes ready.
func TestModel_ARolloutChangesTheBranchesOnce(t *testing.T) {
	t.Parallel()
	rolling := []string{"surge", "surge", "reload", "replace", "replace", "undo", "relapse", "roll back"}
	rapid.Check(t, func(rt *rapid.T) {
		endings := rapid.SampledFrom([][]string{nil, {"kill"}}).Draw(rt, "endings")
		h := drawHistory(rt, []string{"write", "write", "outage"}, rolling, endings)
		for i := range h.steps {
			h.steps[i].wait += rapid.SampledFrom([]time.Duration{0, time.Second, 4 * time.Second}).Draw(rt, "pace")
			h.steps[i].schedule = 0
		}
		h.leases, h.branches, h.rollouts = true, rapid.Uint64Min(1).Draw(rt, "routes"), true
		h.oneActive = rapid.Bool().Draw(rt, "one_active")
		h.maxAttempts, h.resolves, h.perEvent = 0, false, min(h.perEvent, time.Millisecond)
		h.steps = withTrickle(rt, h.steps)
		h.must(t, rt)
	})
}

// deployer plays the operator of a rollout. The latest version of its routes is the one in force.
type deployer struct {
	*rerouting
	random *rand.Rand
	target *version // what the operator wants
	former *version // what was in force before the last change
	// Until resumes, the relays may still be taking over, so that either routes could win.
	resumes time.Time
}

const (
	// introduction is the time in which the relays hear of one that has started or was reloaded.
	introduction = 4 * time.Second
	// takeoverBound covers a drain or the lease of a crashed relay.
	takeoverBound = 2 * lease
)

func newDeployer(o *rerouting, seed uint64) *deployer {
	return &deployer{rerouting: o, random: rand.New(rand.NewPCG(seed, 72)), target: o.latest(), resumes: time.Now().Add(introduction)}
}

// without returns the live relays that have other routes than v.
func (d *deployer) without(v *version) []*process {
	return slices.DeleteFunc(d.world.live(), func(p *process) bool { return d.has[p] == v })
}

// nextVersion returns a change that ends branches only by name. bad_rollout_test.go has the others.
func (d *deployer) nextVersion() *version {
	records := d.world.db.(inMemory).Controls()
	for _, b := range d.latest().routes()[0].Branches { // its record may be yet to come
		if !b.Retired {
			records = append(records, onetopic.Record("", []string{b.Name}))
		}
	}
	for range 100 {
		if v := d.latest().changed(d.random); len(v.lacking(records)) == 0 {
			return v
		}
	}
	return d.latest().remedied()
}

func (d *deployer) play(ctx context.Context, s step) {
	time.Sleep(time.Until(d.resumes))
	w := d.world
	if len(d.without(d.target)) == 0 && (s.op == "surge" || s.op == "reload") {
		d.target, d.former = d.nextVersion(), nil
	}
	outdated, room := d.without(d.target), len(w.live()) < 4
	d.given = d.target
	switch {
	case s.op == "undo":
		d.target = d.latest()
	case s.op == "surge" && room:
		w.start(ctx)
		d.resumes = time.Now().Add(introduction)
	case s.op == "relapse" && room: // a relay of the old revision starts again
		d.given = d.latest()
		if d.former != nil {
			d.given = d.former
		}
		w.start(ctx)
		d.resumes = time.Now().Add(introduction)
	case s.op == "reload":
		d.reload(outdated[s.slot%len(outdated)])
		if d.target == d.latest() {
			d.resumes = time.Now().Add(introduction)
		}
	case len(outdated) == 0 || len(outdated) == len(w.live()):
	case s.op == "replace":
		w.disturb(ctx, outdated[s.slot%len(outdated)], step{op: "stop"})
	case s.op == "kill":
		w.disturb(ctx, outdated[s.slot%len(outdated)], step{op: "crash"})
	}
	d.given = nil
	if len(d.without(d.latest())) == len(w.live()) {
		d.former, d.resumes = d.latest(), time.Now().Add(takeoverBound)
		d.former.until = d.resumes
		d.add(d.target)
	}
}

// rollBack starts a relay whose routes lack branches, and follows the printed steps. Then it completes
// the rollback, abandons it, or fixes forward.
func (d *deployer) rollBack(ctx context.Context, s step) {
	time.Sleep(time.Until(d.resumes))
	w, r, old := d.world, rand.New(rand.NewPCG(s.seed, 80)), new(*d.latest())
	stop := func(all ...*process) {
		for _, p := range all {
			w.disturb(ctx, p, step{op: "stop"})
		}
	}
	traffic := func(length time.Duration) {
		for range length / introduction {
			w.play(ctx, step{op: "write", topic: "a", key: "k"})
			w.play(ctx, step{op: "write", topic: "b", key: "k"})
			time.Sleep(introduction)
		}
	}
	stop(d.without(d.latest())...)
	d.target, d.former = d.latest(), nil
	traffic(introduction)
	if !d.isSettled() {
		return
	}
	old.plain, old.branches[1+r.IntN(2)].absent = r.IntN(2) == 0, true
	deployed := w.live()
	d.given = old
	w.start(ctx)
	d.given = nil
	returned := w.relays[len(w.relays)-1]
	for range 3 { // the status shows one topic at a time
		traffic(2 * introduction)
		d.operator.follow(ctx)
	}
	traffic(takeoverBound)
	if err := returned.relay.Ready(); err != nil && strings.Contains(err.Error(), "not retired") {
		d.operator.breaches = append(d.operator.breaches, "not ready after the printed steps: "+err.Error())
	}
	switch r.IntN(4) {
	case 0:
		stop(deployed...)
		d.latest().until = time.Now().Add(takeoverBound)
		d.add(old)
		d.target = old
	case 1:
		stop(returned)
		w.start(ctx)
		traffic(introduction)
		stop(deployed...)
	case 2:
		d.operator.play(ctx, step{op: "undo retire"})
		fallthrough
	default:
		stop(returned)
		traffic(introduction)
		d.operator.play(ctx, step{op: "paste again"})
	}
	d.resumes = time.Now().Add(takeoverBound)
}

// isSettled reports whether both topics have the record of the routes in force, and those have branches.
func (d *deployer) isSettled() bool {
	var names []string
	for _, b := range d.latest().routes()[0].Branches {
		names = append(names, b.Name)
	}
	records := d.world.db.(inMemory).Controls()
	return len(records) == 2 && !slices.ContainsFunc(records, func(c storeapi.Control) bool { return !slices.Equal(branchrecord.Names(c.Reason), names) })
}

// holes returns the breaches of rule 5.
func (d *deployer) holes(first map[arrival]int, outcomes map[string]outcome) (breaches []string) {
	events := d.world.model.events
	for _, place := range places {
		for _, a := range events {
			possible := d.inForce(a, outcomes[a.body()].gone)
			began := slices.IndexFunc(possible, func(v *version) bool { return slices.Contains(v.placesOf(a.row), place) })
			if first[arrival{place, a.body()}] == 0 || began < 0 {
				continue
			}
			for _, b := range events {
				out := outcomes[b.body()]
				omits := func(v *version) bool {
					return !v.from.Before(possible[began].from) && !slices.Contains(v.placesOf(b.row), place)
				}
				if a.precedes(b) && first[arrival{place, b.body()}] == 0 && !out.dead && !slices.ContainsFunc(d.inForce(b, out.gone), omits) {
					breaches = append(breaches, fmt.Sprintf("hole at %s: it has %s and lacks %s", place, a.body(), b.body()))
					break
				}
			}
		}
	}
	return breaches
}
