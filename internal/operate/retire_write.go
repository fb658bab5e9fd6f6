package operate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// RecordWriter is an optional interface of a [Writer] whose outbox can have branches.
type RecordWriter interface {
	// ReplaceRecord changes the record of a target's topic and adds an audit entry, in one transaction.
	// It changes nothing unless the record still has the old list.
	ReplaceRecord(ctx context.Context, action string, t Target, c RecordChange, by Actor) (changed bool, err error)
}

// RecordChange has the parts of a [storeapi.Record] that a retirement changes.
type RecordChange struct {
	// Old and Next are values of List.
	Old, Next string
	// Overruled returns the new value of that part.
	Overruled func(old string) string
}

var errRecordChanged = errclass.Hint(errors.New("a relay has changed the topic's branches meanwhile"), "repeat the command")

// recordTries bounds the tries for one topic. A relay rewrites a record only a few times after a
// deploy or an earlier command.
const recordTries = 5

// Retire carries out a retirement. After an error, it returns what was done until then.
func (o Outbox) Retire(ctx context.Context, r Retirement, by Actor) (done []Retired, _ error) {
	writer, ok := o.Backend.Writer().(RecordWriter)
	if !ok || o.Backend.Traits().Adopted {
		return nil, nil
	}
	if err := o.Journal.admit(ctx, by); err != nil {
		return nil, err
	}
	now, err := o.Backend.Events().Now(ctx)
	if err != nil {
		return nil, err
	}
	controls, err := o.Backend.Monitor().Controls(ctx)
	if err != nil {
		return nil, err
	}
	changes := r.plan(controls, now)
	run := retirementRun{Retirement: r, backend: o.Backend, writer: writer, by: by, now: now}
	for _, c := range changes {
		if len(changedNames(c.selected)) > 0 && !r.DryRun {
			if err := run.write(ctx, c); err != nil {
				return done, fmt.Errorf("%s %s: %w", r.action(), c.target(), err)
			}
		}
		done = append(done, c.selected...)
	}
	return done, nil
}

// retirementRun writes the changes of one [Retirement], topic by topic.
type retirementRun struct {
	Retirement
	backend Backend
	writer  RecordWriter
	by      Actor
	now     time.Time

	// fresh is the plan for the records as they were after the last conflict, by topic. It is nil before one.
	fresh map[string]*recordChange
}

// write makes one change. If a relay rewrites the record meanwhile, it tries again with the new record.
func (r *retirementRun) write(ctx context.Context, c *recordChange) error {
	for range recordTries {
		if r.fresh != nil && !c.rebase(r.fresh[c.topic]) {
			break
		}
		if changed, err := r.replace(ctx, c); changed || err != nil {
			return err
		}
		controls, err := r.backend.Monitor().Controls(ctx)
		if err != nil {
			return err
		}
		r.fresh = map[string]*recordChange{}
		for _, change := range r.plan(controls, r.now) {
			r.fresh[change.topic] = change
		}
	}
	return errRecordChanged
}

func (r *retirementRun) replace(ctx context.Context, c *recordChange) (changed bool, _ error) {
	if c.next == c.old { // another command was faster, so only the audit is left
		return true, r.backend.Writer().Transact(ctx, func(ctx context.Context, tx Tx) error {
			return tx.Record(ctx, r.by, r.action(), 0, c.target().String())
		})
	}
	return r.writer.ReplaceRecord(ctx, r.action(), c.target(), RecordChange{c.old, c.next, c.overruled}, r.by)
}

// rebase moves a change to the record of a later plan, if that has the same effects on the same branches.
// Other effects point to a deploy, after which the stances of the relays are outdated too.
func (c *recordChange) rebase(later *recordChange) bool {
	sameEffect := func(a, b Retired) bool { return a.Branch == b.Branch && a.Effect == b.Effect }
	if later == nil || !slices.EqualFunc(c.selected, later.selected, sameEffect) {
		return false
	}
	c.old, c.next = later.old, later.next
	for i, s := range later.selected {
		c.selected[i].Changed = c.selected[i].Changed || s.Changed
	}
	return true
}

func (c *recordChange) target() Target {
	return TopicTarget(c.topic, strings.Join(changedNames(c.selected), ","))
}

func changedNames(selected []Retired) (names []string) {
	for _, s := range selected {
		if s.Changed {
			names = append(names, s.Branch)
		}
	}
	return names
}
