package relay

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/selfreport"
	"github.com/postrider/postrider/relay/internal/lanes"
)

// agreement owns what this relay knows of relays that send a topic to another place.
//
// Lanes go by key, so each place would get only a part of the topic's events. Every conflict is
// reported. Relays whose conflict is exclusive do not deliver at the same time: all go through the
// lease rows in one order, and bar each relay that conflicts with an earlier one that is not barred.
// The order keeps the events going where they have gone:
//
//  1. relays that own lanes, and older releases with competing claims, which need none
//  2. older releases, which cannot stand by
//  3. relays that are not standing by yet, so that a replica succeeds its own kind
//  4. by instance name
//
// A barred relay stays ready, so a rolling update to another broker goes on. It takes over a lease
// after its rivals' last renewal. That leaves them the time for a restart.
type agreement struct {
	*env

	conflicts map[string]string // the description of each, by the other relay's instance
	barred    map[string]bool   // by instance, those that stand by included
	err       error             // why this relay stands by; nil if it does not
	until     time.Time
}

// contender is a relay that has renewed its lease.
type contender struct {
	Member
	routes []selfreport.Route
	older  bool
}

func (c contender) yields() bool { return slices.Contains(c.Unreachable, selfreport.Yields) }

func (c contender) compare(o contender) (selfreport.Conflict, bool) {
	return selfreport.Compare(c.routes, o.routes, MatchTopic)
}

func bySeniority(a, b contender) int {
	rank := func(c contender) []int {
		delivers := c.Lanes != Lanes{} || c.older && c.Claim == ClaimCompeting
		return []int{lastIf(!delivers), lastIf(!c.older), lastIf(c.yields())}
	}
	return cmp.Or(slices.Compare(rank(a), rank(b)), cmp.Compare(a.Instance, b.Instance))
}

func lastIf(last bool) int {
	if last {
		return 1
	}
	return 0
}

const conflictHint = "give all relays of an outbox the same handler or routes, or stop one of the two"

// hear takes the relays of a renewal, this one first. A silent relay counts until it is evicted.
func (a *agreement) hear(members []Member, reports []selfreport.Report, now time.Time) {
	var all []contender
	for i, m := range members {
		if i == 0 || m.Beat != 0 {
			all = append(all, contender{m, reports[i].Routes(), reports[i].Fleet == nil})
		}
	}
	self := all[0]
	a.report(self, all[1:])

	slices.SortFunc(all, bySeniority)
	rivals := rivalsOf(all)
	a.barred = map[string]bool{}
	for _, c := range all {
		_, has := rivals[c.Instance]
		a.barred[c.Instance] = has || c.yields()
	}
	if rival, has := rivals[self.Instance]; has {
		a.yieldTo(rival, now)
	} else if a.yields() && !now.Before(a.until) {
		a.err = nil
		a.log.Info("no longer standing by for a relay with another target")
	}
}

// rivalsOf takes the relays in their order, and returns for each that is barred the one that bars it.
func rivalsOf(all []contender) map[string]contender {
	rivals := map[string]contender{}
	var admitted []contender // one for each list of routes
	for _, c := range all {
		excludes := func(o contender) bool {
			conflict, _ := c.compare(o)
			return conflict.Exclusive()
		}
		if i := slices.IndexFunc(admitted, excludes); i >= 0 {
			rivals[c.Instance] = admitted[i]
		} else if !slices.ContainsFunc(admitted, func(o contender) bool { return slices.Equal(c.routes, o.routes) }) {
			admitted = append(admitted, c)
		}
	}
	return rivals
}

// report logs each conflict once.
func (a *agreement) report(self contender, others []contender) {
	conflicts := map[string]string{}
	for _, o := range others {
		conflict, found := self.compare(o)
		if !found {
			continue
		}
		text := CleanText(fmt.Sprintf("this relay and the one on %s send %s", o.Host, conflict), maxErrorBytes)
		if conflicts[o.Instance] = text; a.conflicts[o.Instance] != text {
			a.log.Error("relays conflict: each event reaches only one place", "instance", o.Instance, "cause", text, hintAttr(conflictHint))
		}
	}
	if len(conflicts) == 0 && len(a.conflicts) > 0 {
		a.log.Info("relays no longer conflict")
	}
	a.conflicts = conflicts
}

func (a *agreement) yieldTo(rival contender, now time.Time) {
	if a.err == nil {
		a.log.Warn("standing by: a relay with another target serves the outbox", "instance", rival.Instance, "host", rival.Host,
			hintAttr("this relay takes over a lease after the last such relay has stopped"))
	}
	a.err = Hint(errors.New(a.conflicts[rival.Instance]), conflictHint)
	a.until = latest(a.until, now.Add(a.cfg.Lease-max(rival.Silent, 0)))
}

// yields reports whether this relay must not deliver.
func (a *agreement) yields() bool { return a.err != nil }

// marked adds to the list of what this relay cannot reach that it stands by, if it does.
func (a *agreement) marked(unreachable []string) []string {
	if !a.yields() {
		return unreachable
	}
	return append([]string{selfreport.Yields}, unreachable[:min(len(unreachable), lanes.MaxUnreachable-1)]...)
}
