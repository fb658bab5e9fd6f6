package reconcile

import (
	"context"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/operate"
)

// # Branches
//
// The copies of an event share its id, and a consumer is behind one branch. So a check compares the
// copies for one branch, and an event without such a copy is not the consumer's. An event that is
// still to be split may get one. It counts as in flight while it waits, and is then forgotten.

// checkBranch reads the producer's branches, and refuses a selection that does not name one of several.
// A role that may not read them can still check without a branch: the copies then reveal a conflict.
func (c *check) checkBranch(ctx context.Context) (err error) {
	if c.branches, err = c.producer.Branches(ctx); err != nil && c.Branch != "" {
		return err
	}
	if c.Branch != "" {
		return c.checkName(ctx)
	}
	for _, b := range c.branches {
		if recorded := c.branches.Recorded(b.Topic); len(recorded) > 1 && c.selectsTopic(b.Topic) {
			return errSeveralBranches(b.Topic, recorded)
		}
	}
	return nil
}

// checkName refuses a branch that none of the selected topics has.
func (c *check) checkName(ctx context.Context) (err error) {
	if len(c.Topics) == 0 {
		return c.producer.CheckBranch(ctx, "", c.Branch)
	}
	for _, pattern := range c.Topics {
		if err = c.producer.CheckBranch(ctx, pattern, c.Branch); err == nil {
			break
		}
	}
	return err
}

func errSeveralBranches(topic string, branches []string) error {
	return operate.Refuse("name the consumer's with --branch, or select other topics with --topic",
		"topic %q has events for the branches %s", topic, strings.Join(branches, ", "))
}

// copiesByTopic has the branches of the selected copies, which include those that a topic no longer has.
type copiesByTopic map[string][]string

func (m copiesByTopic) add(e operate.Event) {
	if e.Branch != "" && !slices.Contains(m[e.Topic], e.Branch) {
		m[e.Topic] = append(m[e.Topic], e.Branch)
	}
}

func (m copiesByTopic) check() error {
	for topic, branches := range m {
		if slices.Sort(branches); len(branches) > 1 {
			return errSeveralBranches(topic, branches)
		}
	}
	return nil
}

// selectsBranch reports whether a row is, or may become, one of the compared ones.
func (c *check) selectsBranch(e operate.Event) bool {
	return c.Branch == "" || e.Branch == c.Branch || c.unsplit(e) && slices.Contains(c.branches, operate.Branch{Topic: e.Topic, Name: c.Branch, Recorded: true})
}

// unsplit reports whether an event waits to be replaced by its copies.
func (c *check) unsplit(e operate.Event) bool {
	return e.Branch == "" && (e.State == operate.Pending || e.State == operate.Held) &&
		slices.ContainsFunc(c.branches, func(b operate.Branch) bool { return b.Recorded && b.Topic == e.Topic })
}
