package reconcile

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
)

// # Branches
//
// The copies of an event share its id, and a consumer is behind one branch at a time.
//
// With [Options.Branch], a check compares the rows of that branch under all its names. They include
// the events that a plain route has sent since the branch's first copy. A branch that gets no new
// events proves nothing about the later ones, so a check is then in doubt, and a watch stops.
//
// Without it, the consumer must have each event that any branch has delivered, which stays true while
// it moves from one branch to another. That needs branches which all take the same events. An absent
// event is in flight while any copy waits. That holds a watch's proof back, but would let a single
// check succeed, which therefore needs the name for as long as a topic has several branches.
//
// An event that is still to be split counts as in flight while it waits, and is then forgotten.

// branchScope decides which rows of the selected topics are the consumer's.
type branchScope struct {
	name  string
	names *operate.Names
	// unread says that the role may not read the names.
	unread bool
	starts branchStarts
	topics map[string]*branchRows
	// misjudged says that a start has moved after it was relied on.
	misjudged bool
}

// branchStarts say when the branch began in each topic. A watch keeps them from round to round.
type branchStarts struct {
	// copied is the time of the first copy, and watched that of the first delivery that a round has selected.
	copied, watched map[string]time.Time
}

func newBranchStarts() branchStarts {
	return branchStarts{map[string]time.Time{}, map[string]time.Time{}}
}

// lower moves the start of a topic back to a time, and reports whether that has changed it.
func lower(starts map[string]time.Time, topic string, to time.Time) bool {
	if start, known := starts[topic]; known && !to.Before(start) {
		return false
	}
	starts[topic] = to
	return true
}

// branchRows is what a check has met in one topic.
type branchRows struct {
	// lastOwn and lastOther are when the newest selected row, and the newest other row, were written.
	lastOwn, lastOther time.Time
	// plain says that a row without a branch has left the outbox.
	plain bool
	// exits are the present names of the selected copies' branches.
	exits []string
}

func isPending(e operate.Event) bool { return e.State == operate.Pending || e.State == operate.Held }

// selects reports whether a row is, or may become, one of the compared ones.
func (s *branchScope) selects(e operate.Event) bool {
	if s.name == "" || e.Branch != "" {
		return s.selectsCopy(e.Topic, e.Branch)
	}
	routing := s.names.Of(e.Topic)
	if !routing.Feeds(s.name) {
		return false
	}
	copied, hasCopy := s.starts.copied[e.Topic]
	watched, isWatched := s.starts.watched[e.Topic]
	switch {
	case isPending(e), isWatched && e.At.After(watched):
		return true
	case hasCopy:
		return !e.At.Before(copied)
	}
	return routing.Selects(s.name, "")
}

func (s *branchScope) selectsCopy(topic, branch string) bool {
	return s.name == "" || s.names.Of(topic).Selects(s.name, branch)
}

// unsplit reports whether an event waits to be replaced by its copies.
func (s *branchScope) unsplit(e operate.Event) bool {
	return e.Branch == "" && isPending(e) && s.names.Of(e.Topic).Splits()
}

// meet takes note of a row of a selected topic.
func (s *branchScope) meet(e operate.Event) {
	rows := s.topics[e.Topic]
	if rows == nil {
		rows = &branchRows{}
		s.topics[e.Topic] = rows
	}
	rows.plain = rows.plain || e.Branch == "" && !isPending(e)
	if !s.selects(e) {
		rows.lastOther = later(rows.lastOther, written(e))
		return
	}
	rows.lastOwn = later(rows.lastOwn, written(e))
	switch {
	case e.Branch == "":
	case s.name == "" && e.State != operate.Dropped:
		name := e.Branch
		if exit, ok := s.names.Of(e.Topic).Resolve(name); ok {
			name = exit.Name
		}
		if !slices.Contains(rows.exits, name) {
			rows.exits = append(rows.exits, name)
		}
	case s.name != "" && !isPending(e):
		start := e.At
		if e.Generation > 0 { // a replay may be later than the branch's end
			start = written(e)
		}
		moved := lower(s.starts.copied, e.Topic, start)
		s.misjudged = s.misjudged || moved && rows.plain
	}
}

// readNames reads the producer's branches, and refuses a selection that cannot be checked. A role
// that may not read them can still check without a branch: the copies then reveal a conflict.
func (c *check) readNames(ctx context.Context) error {
	names, err := c.producer.Names(ctx)
	c.scope = &branchScope{name: c.Branch, names: names, unread: err != nil, starts: c.starts, topics: map[string]*branchRows{}}
	if !c.standing {
		c.scope.starts = newBranchStarts()
	}
	switch {
	case c.Branch == "":
		return c.refuseSeveralBranches()
	case err != nil || c.isFed():
		return err
	}
	for _, pattern := range c.patterns() {
		err = c.producer.CheckBranch(ctx, pattern, c.Branch)
		if err == nil {
			break
		}
	}
	return err
}

func (c *check) patterns() []string {
	if len(c.Topics) == 0 {
		return []string{""}
	}
	return c.Topics
}

// isFed reports whether the branch gets the new events of some selected topic.
func (c *check) isFed() bool {
	feeds := func(r operate.Routing) bool { return r.Feeds(c.Branch) }
	return slices.ContainsFunc(c.patterns(), func(pattern string) bool { return c.scope.names.Any(pattern, feeds) })
}

func (c *check) refuseSeveralBranches() error {
	for _, b := range c.scope.names.Branches() {
		routing := c.scope.names.Of(b.Topic)
		if len(routing.Recorded) > 1 && c.selectsTopic(b.Topic) && (!c.standing || !routing.Uniform()) {
			return errSeveralBranches(b.Topic, routing.Recorded)
		}
	}
	return nil
}

func errSeveralBranches(topic string, branches []string) error {
	return operate.Refuse("name the consumer's with --branch, or select other topics with --topic",
		"topic %q has events for the branches %s", topic, strings.Join(slices.Sorted(slices.Values(branches)), ", "))
}

const endedHint = "name the branch that the consumer is behind now, or leave out --branch if the topic has none"

// checkCopies judges the branches of the rows that were read, which include those that a topic no longer has.
func (c *check) checkCopies() error {
	s := c.scope
	endedEverywhere := c.Branch != "" && !c.isFed()
	for _, topic := range slices.Sorted(maps.Keys(s.topics)) {
		rows, routing := s.topics[topic], s.names.Of(topic)
		if len(rows.exits) > 1 && (s.unread || !routing.Uniform()) {
			return errSeveralBranches(topic, rows.exits)
		}
		if !routing.Feeds(c.Branch) && rows.lastOther.After(rows.lastOwn) && (endedEverywhere || !rows.lastOwn.IsZero()) {
			c.report.doubt("branch_ended", "no route is known to give branch %q the newest events of topic %q, so they were not checked; %s", c.Branch, topic, endedHint)
		}
	}
	return nil
}

// requireNewEvents keeps a watch from proving a time in which its branch may have got nothing.
func (c *check) requireNewEvents() error {
	if c.Branch == "" {
		return nil
	}
	for _, starts := range []map[string]time.Time{c.starts.copied, c.starts.watched} {
		for _, topic := range slices.Sorted(maps.Keys(starts)) {
			if !c.scope.names.Of(topic).Feeds(c.Branch) {
				return relay.Hint(fmt.Errorf("no route is known to give new events to %s", operate.DescribeTopic(topic, c.Branch)), endedHint)
			}
		}
	}
	if !c.isFed() {
		return relay.Hint(fmt.Errorf("no route is known to give new events to branch %q", c.Branch), endedHint)
	}
	return nil
}
