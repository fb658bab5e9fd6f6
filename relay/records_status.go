package relay

import (
	"cmp"
	"fmt"
	"slices"
)

// This file says why events wait after a change of branches.

// waits returns [DatabaseStatus].BranchWaits.
func (r *records) waits() (all []BranchWait) {
	if !r.active() {
		return nil
	}
	for name, c := range r.changes {
		all = append(all, r.waitsOf(name, c)...)
	}
	for _, t := range r.router.topics {
		if c := r.changes[t.base]; t.route == nil && t.branch != "" && (c == nil || !slices.Contains(c.waiting, t.branch)) {
			f := MissingBranch(t.base, t.branch)
			all = append(all, BranchWait{Topic: t.base, Branch: t.branch, NoRoute: true, Problem: f.Problem, Hint: f.Hint})
		}
	}
	slices.SortFunc(all, func(a, b BranchWait) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Branch, b.Branch))
	})
	return all
}

// waitsOf describes what a topic waits for.
func (r *records) waitsOf(topic string, c *recordChange) (all []BranchWait) {
	for _, branch := range c.waiting {
		w := BranchWait{
			Topic: topic, Branch: branch, HoldsTopic: true,
			Problem: fmt.Sprintf("new events of topic %q wait until those for its former branch %q are delivered", topic, branch),
			Hint:    fmt.Sprintf(`if that lasts, see "postrider events --branch %s"`, branch),
		}
		if r.router.match(r.router.routes, r.router.parse(CopyTopic(topic, branch))) == nil {
			f := MissingBranch(topic, branch)
			w.NoRoute, w.Problem, w.Hint = true, f.Problem+", and the topic's new events wait behind them", f.Hint
		}
		all = append(all, w)
	}
	return all
}

func (r *records) logWaits(topic string, c *recordChange) {
	for _, branch := range c.waiting {
		r.router.topic(CopyTopic(topic, branch)) // the renewals report it if it has no route, even if its rows are all held
	}
	for _, w := range r.waitsOf(topic, c) {
		log := r.log.Warn
		if !w.NoRoute {
			log = r.log.Info
		}
		log("topic waits for a change of its branches", "topic", topic, branchAttr(w.Branch), "cause", w.Problem, hintAttr(w.Hint))
	}
}

// misconfigured reports whether a topic waits because the database refuses its record.
func (r *records) misconfigured() bool {
	for _, c := range r.changes {
		if IsMisconfigured(c.err) {
			return r.active()
		}
	}
	return false
}

// leftovers lists the waits for a Drain's report.
func (r *records) leftovers() (left []Leftover) {
	for _, w := range r.waits() {
		what := w.Topic
		if !w.HoldsTopic {
			what = CopyTopic(w.Topic, w.Branch)
		}
		left = append(left, Leftover{What: topicLabel(what), Why: w.Problem + " (hint: " + w.Hint + ")"})
	}
	return left
}
