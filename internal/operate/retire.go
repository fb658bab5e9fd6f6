package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/stored/branchrecord"
	"github.com/postrider/postrider/relay"
)

// RecordWriter is an optional interface of a [Writer] whose outbox can have branches.
type RecordWriter interface {
	// ReplaceRecord changes the record of a target's topic if it is still old, and then adds an audit entry.
	ReplaceRecord(ctx context.Context, action string, t Target, old, next string, by Actor) (changed bool, err error)
	// ChangeOverruled changes the list that relays read as ability.Conditions.Retired.
	ChangeOverruled(ctx context.Context, topic string, change func(list string) string) error
}

// Retirement ends branches by name, as "retired: true" in their route would. Their copies stay.
type Retirement struct {
	// Topic is a pattern, or empty for all topics. Without Branches, it is about all of them.
	Topic    string
	Branches []string
	// Overrule tells where it must hold against relays whose routes still have the branch. It may be nil.
	Overrule func(topic, branch string) bool
	Undo     bool
	DryRun   bool
}

// Retired is a recorded branch that a [Retirement] has selected.
type Retired struct {
	Topic   string `json:"topic"`
	Branch  string `json:"branch"`
	Changed bool   `json:"changed"`
}

var errRecordChanged = relay.Hint(errors.New("a relay has changed the topic's branches meanwhile"), "repeat the command")

// Retire carries out a retirement. After an error, it returns what was done until then.
func (o Outbox) Retire(ctx context.Context, r Retirement, by Actor) (done []Retired, _ error) {
	writer, ok := o.Backend.Writer().(RecordWriter)
	if !ok || o.Backend.Traits().Adopted {
		return nil, nil
	}
	if err := o.Journal.admit(ctx, by); err != nil {
		return nil, err
	}
	controls, err := o.Backend.Monitor().Controls(ctx)
	if err != nil {
		return nil, err
	}
	for _, record := range controls {
		next, selected := r.apply(record)
		if next != record.Reason && !r.DryRun {
			target := TopicTarget(record.Name, changedNames(selected))
			// The list comes first, because relays read it when they see the new record.
			if err := writer.ChangeOverruled(ctx, record.Name, func(list string) string { return r.overruled(list, selected) }); err != nil {
				return done, fmt.Errorf("%s %s: %w", r.action(), target, err)
			}
			changed, err := writer.ReplaceRecord(ctx, r.action(), target, record.Reason, next, by)
			if !changed || err != nil {
				return done, fmt.Errorf("%s %s: %w", r.action(), target, cmp.Or(err, errRecordChanged))
			}
		}
		done = append(done, selected...)
	}
	return done, nil
}

func (r Retirement) action() string {
	if r.Undo {
		return "retire --undo"
	}
	return "retire"
}

// apply returns the reason that a control is to have, and the branches that it selects there.
func (r Retirement) apply(c relay.Control) (record string, selected []Retired) {
	record = c.Reason
	if c.Kind != relay.ControlBranches || !relay.MatchTopic(cmp.Or(r.Topic, "*"), c.Name) {
		return record, nil
	}
	for _, name := range branchrecord.Names(c.Reason) {
		if len(r.Branches) > 0 && !slices.Contains(r.Branches, name) {
			continue
		}
		before := record
		record = branchrecord.With(record, branchrecord.Retired(name), !r.Undo)
		selected = append(selected, Retired{c.Name, name, record != before})
	}
	return record, selected
}

// overruled returns a topic's list of overruled branches after the retirement.
func (r Retirement) overruled(list string, selected []Retired) string {
	for _, s := range selected {
		if s.Changed {
			holds := !r.Undo && r.Overrule != nil && r.Overrule(s.Topic, s.Branch)
			list = branchrecord.With(list, s.Branch, holds)
		}
	}
	return list
}

func changedNames(selected []Retired) string {
	var names []string
	for _, s := range selected {
		if s.Changed {
			names = append(names, s.Branch)
		}
	}
	return strings.Join(names, ",")
}
