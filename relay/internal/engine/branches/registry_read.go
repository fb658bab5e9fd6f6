package branches

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/poll"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/naming"
	"github.com/postrider/postrider/relay/internal/spec"
)

// fewRecords is the number of records that may come with every read. Beyond it, a read lists none, and
// the relay then looks up those of the topics that the read has brought. That is as good as one
// snapshot: a record that is gone by then had no copies left.
const fewRecords = 32

// RecordRead is how one read learns the records. It belongs to the read's goroutine until that returns.
type RecordRead struct {
	lookUp func(context.Context, []string) ([]driver.Control, error) // nil if the read lists them all
	topics []string
	found  []driver.Control
}

// beginLookUp returns a read that also asks for the topics that wait, and for the given ones.
func (r *BranchRegistry) beginLookUp(topics []string) *RecordRead {
	return &RecordRead{lookUp: r.Bulk.Records, topics: append(slices.Collect(maps.Keys(r.changes)), topics...)}
}

// Context returns the context for the read itself.
func (rr *RecordRead) Context(ctx context.Context) context.Context {
	if rr.lookUp == nil {
		return ctx
	}
	return ability.WithoutRecords(ctx)
}

// Complete follows a read that has succeeded.
func (rr *RecordRead) Complete(ctx context.Context, f *driver.Fetched) (err error) {
	if rr.lookUp == nil {
		return nil
	}
	for _, rows := range [][]driver.Row{f.Rows, f.Closed} {
		for i := range rows {
			if topic, branch := naming.CutBranch(rows[i].Topic); branch == "" && (i == 0 || topic != rows[i-1].Topic) {
				rr.topics = append(rr.topics, topic)
			}
		}
	}
	slices.Sort(rr.topics)
	rr.topics = slices.Compact(rr.topics)
	if len(rr.topics) > 0 {
		rr.found, err = rr.lookUp(ctx, rr.topics)
	}
	return err
}

// Take takes the records of a read, before its rows. listed says whether the read has any controls.
func (r *BranchRegistry) Take(rr *RecordRead, controls []driver.Control, listed bool) {
	if rr.lookUp != nil {
		r.readSome(rr.topics, rr.found)
	} else if listed {
		r.Read(controls)
	}
}

// This file says why events wait after a change of branches.

// Waits returns [DatabaseStatus].BranchWaits.
func (r *BranchRegistry) Waits() (all []spec.BranchWait) {
	if !r.Active() {
		return nil
	}
	for name, c := range r.changes {
		all = append(all, r.waitsOf(name, c)...)
	}
	for _, t := range r.Router.Topics {
		if c := r.changes[t.Base]; t.Route == nil && t.Branch != "" && (c == nil || !slices.Contains(c.waiting, t.Branch)) {
			f := routing.MissingBranch(t.Base, t.Branch)
			all = append(all, spec.BranchWait{Topic: t.Base, Branch: t.Branch, NoRoute: true, Problem: f.Problem, Hint: f.Hint})
		}
	}
	slices.SortFunc(all, func(a, b spec.BranchWait) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Branch, b.Branch))
	})
	return all
}

// waitsOf describes what a topic waits for.
func (r *BranchRegistry) waitsOf(topic string, c *recordChange) (all []spec.BranchWait) {
	for _, branch := range c.waiting {
		w := spec.BranchWait{
			Topic: topic, Branch: branch, HoldsTopic: true,
			Problem: fmt.Sprintf("new events of topic %q wait until those for its former branch %q are delivered", topic, branch),
			Hint:    fmt.Sprintf(`if that lasts, see "postrider events --branch %s"`, branch),
		}
		if r.Router.Match(r.Router.Routes, r.Router.Parse(naming.CopyTopic(topic, branch))) == nil {
			f := routing.MissingBranch(topic, branch)
			w.NoRoute, w.Problem, w.Hint = true, f.Problem+", and the topic's new events wait behind them", f.Hint
		}
		all = append(all, w)
	}
	return all
}

func (r *BranchRegistry) logWaits(topic string, c *recordChange) {
	for _, branch := range c.waiting {
		r.Router.Topic(naming.CopyTopic(topic, branch)) // the renewals report it if it has no route, even if its rows are all held
	}
	for _, w := range r.waitsOf(topic, c) {
		log := r.Log.Warn
		if !w.NoRoute {
			log = r.Log.Info
		}
		log("topic waits for a change of its branches", "topic", topic, naming.BranchAttr(w.Branch), "cause", w.Problem, errclass.HintAttr(w.Hint))
	}
}

// Misconfigured reports whether a topic waits because the database refuses its record.
func (r *BranchRegistry) Misconfigured() bool {
	for _, c := range r.changes {
		if errclass.IsMisconfigured(c.err) {
			return r.Active()
		}
	}
	return false
}

// Leftovers lists the waits for a Drain's report.
func (r *BranchRegistry) Leftovers() (left []spec.Leftover) {
	for _, w := range r.Waits() {
		what := w.Topic
		if !w.HoldsTopic {
			what = naming.CopyTopic(w.Topic, w.Branch)
		}
		left = append(left, spec.Leftover{What: naming.TopicLabel(what), Why: w.Problem + " (hint: " + w.Hint + ")"})
	}
	return left
}

// RecordCheck owns a read of held keys that waits for a fetch. Such a read lists no controls, so its
// rows count only after a later fetch wherever the relay's own list may be too old:
//
//   - The relay has not fetched with its present lanes, so it may not know of a pause.
//   - It has a plain route, and has seen a record of the topic's branches. Another relay may have
//     split the key's first rows. If the later fetch lists no record, no copy waits.
//
// Only a lane's owner splits, and only under a record, so no other read needs the check.
type RecordCheck struct {
	*env.Env
	Membership *membership.Membership
	Router     *destinations.Router
	Records    *BranchRegistry
	Poller     *poll.Poller

	informed bool     // a fetch has returned that was sent with all present lanes
	take     func()   // of the read that waits
	topics   []string // of that read
	partial  bool     // the last fetch has not listed the records
	// These say what the fetch in flight will do.
	informs, checks bool
}

func (c *RecordCheck) Reset() { c.informed, c.take, c.informs, c.checks = false, nil, false, false }

func (c *RecordCheck) Gained() { c.informed, c.informs = false, false }

// Admit calls take when the rows of some held keys may enter the buffer.
func (c *RecordCheck) Admit(reads []driver.KeyRead, take func()) {
	for i := range reads {
		if r := &reads[i]; len(r.Rows) > 0 && (!c.informed || c.mayOvertakeCopy(r.Key)) {
			c.take, c.topics = take, make([]string, len(reads))
			for i := range reads {
				c.topics[i] = reads[i].Topic
			}
			c.Poller.FetchSoon()
			return
		}
	}
	take()
}

func (c *RecordCheck) mayOvertakeCopy(k driver.Key) bool {
	if _, splitter := c.DB.Store.(driver.Splitter); !splitter || k.Key == "" || c.Membership.Leaser != nil && !c.Records.knows(k.Topic) {
		return false
	}
	t := c.Router.Topic(k.Topic)
	return t.Branch == "" && (t.Moving || t.Route != nil && t.Route.Adapter != routing.Splits) // a split checks the record itself
}

// BeginFetch decides how a fetch learns the records. The first one with new lanes lists them all.
func (c *RecordCheck) BeginFetch() *RecordRead {
	c.informs, c.checks, c.partial = true, c.take != nil, c.informed && c.Records.many
	if c.partial {
		return c.Records.beginLookUp(c.topics)
	}
	return &RecordRead{}
}

// BeginStream does that for a read of the stream, which may rely on the controls of the last fetch.
func (c *RecordCheck) BeginStream() *RecordRead {
	if c.partial || c.Records.many {
		return c.Records.beginLookUp(nil)
	}
	return &RecordRead{}
}

// Fetched follows a fetch whose controls and rows have been taken in.
func (c *RecordCheck) Fetched() {
	c.informed = c.informs
	if take := c.take; take != nil && c.checks {
		c.take, c.topics, c.checks = nil, nil, false
		take()
	}
}
