package operate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/branchrecord"
	"github.com/postrider/postrider/internal/text/input"
)

// # Branches
//
// A relay replaces an event of a topic with branches by one copy for each branch. A copy is a row
// of its own, with the event's id and a topic that [naming.CopyTopic] has made. A [Backend] takes
// and returns topics in that stored form. This package gives its callers the topic as it was
// written, and the branch separately. So a filter without a branch selects an event and all its
// copies, and only a row number names a single copy.

// Branch is a branch that an outbox knows of.
type Branch struct {
	// Topic is a pattern for a branch that is only configured or paused.
	Topic, Name string
	// Recorded says that the relays split the topic's events for this branch now.
	Recorded bool
}

// Branches are in no particular order, and may repeat.
type Branches []Branch

// BranchesOf returns the branches that the records and pauses of an outbox name.
func BranchesOf(controls []storeapi.Control) (all Branches) {
	for _, c := range controls {
		topic, name := naming.CutBranch(c.Name)
		switch {
		case c.Kind == storeapi.ControlBranches:
			for _, name := range branchrecord.Names(c.Reason) {
				all = append(all, Branch{c.Name, name, true})
			}
		case name == "" || c.IsRecord():
		case topic == "":
			all = append(all, Branch{Topic: "*", Name: name})
		default:
			all = append(all, Branch{Topic: topic, Name: name})
		}
	}
	return all
}

// Recorded returns the sorted branches into which the events of a topic are split now.
func (all Branches) Recorded(topic string) []string {
	return all.names(func(b Branch) bool { return b.Recorded && b.Topic == topic })
}

// Known returns the sorted branches of the topics that match a pattern, or of all topics for "".
func (all Branches) Known(pattern string) []string {
	return all.names(func(b Branch) bool {
		return pattern == "" || naming.MatchTopic(pattern, b.Topic) || !b.Recorded && naming.MatchTopic(b.Topic, pattern)
	})
}

func (all Branches) names(wanted func(Branch) bool) (names []string) {
	for _, b := range all {
		if wanted(b) {
			names = append(names, b.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Check returns a [Refusal] unless name is empty, or a branch of a topic that matches the pattern.
func (all Branches) Check(pattern, name string) error {
	known := all.Known(pattern)
	if name == "" || slices.Contains(known, name) {
		return nil
	}
	hint, where := "the known branches are "+strings.Join(known, ", "), ""
	if len(known) == 0 {
		hint = "no branch is known there; a relay records the branches of a topic when it meets its first event"
	}
	if pattern != "" {
		where = fmt.Sprintf(" of topic %q", pattern)
	}
	return Refuse(hint, "no branch%s is called %s", where, input.Quote(name))
}

// Branches is [Names.Branches].
func (r Reader) Branches(ctx context.Context) (Branches, error) {
	names, err := r.Names(ctx)
	return names.Branches(), err
}

// CheckBranch is [Branches.Check] for the outbox. It also accepts a branch of which only copies are
// left, and so reads the whole history before it refuses a name.
func (r Reader) CheckBranch(ctx context.Context, pattern, name string) error {
	if name == "" {
		return nil
	}
	all, err := r.Branches(ctx)
	if err != nil {
		return err
	}
	unknown := all.Check(pattern, name)
	if unknown == nil || r.backend.Traits().Adopted {
		return unknown
	}
	copies := Filter{Topic: pattern, Branch: name}
	if err := copies.validate(); err != nil {
		return err
	}
	err = r.everywhere(ctx, copies, func(Event) bool {
		unknown = nil
		return false
	})
	return cmp.Or(err, unknown)
}

// StoredTopic returns the topic under which a [Backend] has the events of a topic and a branch.
// branch may be empty.
func StoredTopic(topic, branch string) string {
	if branch == "" {
		return topic
	}
	return naming.CopyTopic(topic, branch)
}

// StoredTopic returns the topic of the event's row, within which its key is ordered.
func (e Event) StoredTopic() string { return StoredTopic(e.Topic, e.Branch) }

// StoredTopics says which stored topics the filter can select: exact, those that begin with prefix,
// and those that end with suffix. If all three are empty, it can select any.
func (f Filter) StoredTopics() (exact, prefix, suffix string) {
	switch topic := f.ExactTopic(); {
	case topic != "" && f.Branch != "":
		return naming.CopyTopic(topic, f.Branch), "", ""
	case topic != "":
		return topic, naming.CopyTopic(topic, ""), ""
	}
	return "", "", StoredTopic("", f.Branch)
}

// DescribeTopic names a topic, or one of its branches, in a sentence.
func DescribeTopic(topic, branch string) string {
	if branch == "" {
		return fmt.Sprintf("topic %q", topic)
	}
	return fmt.Sprintf("branch %q of topic %q", branch, topic)
}
