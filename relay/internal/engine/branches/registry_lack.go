package branches

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/naming"
)

// # A branch ends only by name
//
// A route may leave out a recorded branch only if the record says that it is retired, or if the route
// names it in formerly. Otherwise the relay lacks the branch, as with an outdated file. It is not
// ready, which needs no other relay as a witness. It keeps the branch in the record and goes on making its
// copies, so only those wait. [routing.Fork.Under] says when the whole topic must wait instead.
//
// After a reload, an earlier route could still deliver the copies. They wait as after a restart,
// unless the new route may replace the branch and so needs them out of its way.
//
// A relay learns the records from its fetches. One that does not fetch surveys them instead: at its
// start, after a reload, and from time to time while it lacks a branch.

const surveyEvery = 5 * time.Second

// Events are told of changes, synchronously.
type Events interface {
	// BranchLacked gets the first branch that the routes lack, or nil when they lack none any more.
	BranchLacked(error)
}

// Lacks returns the stored topics of the copies of the first branches that the routes lack.
func (r *Registry) Lacks() []string { return r.lacks }

// Carries returns the topics of those branches whose copies the relay makes.
func (r *Registry) Carries() (topics []string) {
	for _, stored := range r.lacks {
		if topic, _ := naming.CutBranch(stored); !r.amended.holds(topic) {
			topics = append(topics, topic)
		}
	}
	return slices.Compact(topics)
}

// forks has, by topic, results of [routing.Fork.Under].
type forks map[string]*routing.Fork

// holds reports whether a topic waits until an operator acts.
func (all forks) holds(topic string) bool {
	fork, amended := all[topic]
	return amended && fork == nil
}

// noteFork reports whether the topic lacks other branches than before, or whether its hold begins or ends.
func (r *Registry) noteFork(t *destinations.Topic, record string, fork *routing.Fork) (news bool) {
	lacked, held := r.lacking[t.Name], r.amended.holds(t.Name)
	delete(r.lacking, t.Name)
	delete(r.amended, t.Name)
	if t.Route != nil && fork != t.Route.Own(r.conditions.seals) {
		r.amended[t.Name] = fork
		if names := t.Route.Lacks(record); len(names) > 0 {
			r.lacking[t.Name] = names
		}
	}
	for _, branch := range lacked {
		r.router.SetWait(naming.CopyTopic(t.Name, branch), destinations.ForBranch, false)
	}
	for _, branch := range r.lacking[t.Name] {
		r.router.SetWait(naming.CopyTopic(t.Name, branch), destinations.ForBranch, !t.Route.MayReplace(record))
	}
	return !slices.Equal(lacked, r.lacking[t.Name]) || held != r.amended.holds(t.Name)
}

// reportLacks follows some calls of noteFork.
func (r *Registry) reportLacks() {
	before, topics := r.lacks, slices.Sorted(maps.Keys(r.lacking))
	r.lacks = nil
	for _, topic := range topics {
		if len(r.lacks) >= selfreport.ListedLacks {
			break
		}
		for _, branch := range r.lacking[topic] { // a command that ends only some would not help
			r.lacks = append(r.lacks, naming.CopyTopic(topic, branch))
		}
	}
	if len(topics) == 0 {
		if len(before) > 0 {
			r.Log.Info("the routes no longer lack a branch")
			r.events.BranchLacked(nil)
		}
		return
	}
	holdsTopic := r.amended.holds(topics[0])
	err := routing.LackedBranches(topics[0], holdsTopic, r.lacking[topics[0]])
	if !slices.Equal(before, r.lacks) || holdsTopic != r.loggedHold {
		r.loggedHold = holdsTopic
		r.Log.Warn("not ready", "cause", errclass.SafeError(err), errclass.HintAttr(errclass.HintOf(err)))
	}
	r.events.BranchLacked(err)
}

// Survey reads the records, before the loop runs.
func (r *Registry) Survey(ctx context.Context) {
	if r.bulk.Records != nil && r.lease.Exists() {
		r.survey(ctx)()
	}
}

// survey runs outside the loop, and its result inside.
func (r *Registry) survey(ctx context.Context) func() {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	records, err := r.bulk.Records(ctx, nil)
	return func() {
		r.surveying, r.nextSurvey = false, time.Now().Add(surveyEvery)
		if err == nil && !r.isCurrent() {
			r.surveyed(records)
		}
	}
}

// surveyed takes only the records that show a lack, or the end of one.
func (r *Registry) surveyed(records []driver.Control) {
	r.wantsSurvey = false
	topics := slices.Collect(maps.Keys(r.lacking))
	for _, c := range records {
		if route := r.router.RouteOf(c.Name); route != nil && len(route.Lacks(c.Reason)) > 0 {
			topics = append(topics, c.Name)
		}
	}
	r.readSome(topics, records)
}

// surveyAgain is told that the routes have changed. If the store cannot be surveyed, a relay that
// does not fetch must not judge its new routes by records that may have changed since its last fetch.
func (r *Registry) surveyAgain(now time.Time) {
	r.wantsSurvey, r.nextSurvey = true, now
	if r.bulk.Records == nil && !r.lease.Delivers() {
		r.surveyed(nil)
	}
}

func (r *Registry) stepSurvey(now time.Time) {
	if r.isCurrent() {
		r.wantsSurvey = false
	}
	wanted := r.wantsSurvey || len(r.lacking) > 0
	if !wanted || r.surveying || r.bulk.Records == nil {
		return
	}
	idle := !r.lease.Delivers() && r.lease.Valid(now)
	if idle && !r.Loop.Stopping() && r.Loop.Reached(r.nextSurvey, now) {
		r.surveying = true
		r.Loop.Query(eventloop.MaintenanceTimeout, r.survey)
	}
}

// isCurrent reports whether the relay fetches, and has listed the records since it last gained lanes.
func (r *Registry) isCurrent() bool { return r.current && r.lease.Delivers() }
