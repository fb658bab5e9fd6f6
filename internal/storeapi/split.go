package storeapi

import (
	"context"
	"errors"
	"strings"

	"github.com/postrider/postrider/internal/naming"
)

// Splitter is implemented by a [Store] that can replace an event by one copy for each branch of
// its route. A copy is an ordinary row whose topic is made by naming.CopyTopic, so all that goes by
// topic keeps the branches apart.
//
// The store records which branches a topic has, as a control of the kind [ControlBranches]. A
// fetch that no longer finds an event because it was split lists that record in Fetched.Paused.
// So relays with different routes cannot let an event overtake a copy of an earlier one.
//
// A store that releases without branches can open also keeps a version fence: from the transaction
// of the outbox's first record to that which removes the last, they find a version that they refuse.
// Split writes a missing fence again.
//
// Several calls may run at once, but never two of Split with rows of one key from one relay.
type Splitter interface {
	// Split locks the rows in order, waiting for other relays, inserts their copies in that order,
	// and removes the rows without adding them to the history. A copy has a new id, no attempts,
	// no last error and no hold, is not scheduled, and otherwise equals its row but for the topic. A row
	// that is not as its Ref names it is passed over, because another relay or an operator has taken it.
	//
	// A row stays if the outbox has an earlier ready or held row of its topic and non-empty key that
	// does not precede it in s.Rows, as after a restore that has undone a split. Split looks for such
	// rows in its transaction, before a copy gets its place, and no earlier than it finds the named
	// rows. The result has [ErrBehindEarlier] for that row and for those of its key that follow it.
	//
	// It changes nothing and returns [ErrOtherBranches] unless the record is s.Branches. After any
	// other error, what was done is unknown and the call may be repeated. A repetition may add
	// copies twice only in a store without transactions, and never out of order.
	//
	// If the database refuses a copy, for example for a user's constraint, its row stays and gets
	// no copy at all. The result, which is nil or as long as s.Rows, then has the cause for that row
	// and [ErrBehindRefused] for later rows of its key, unless the key is empty. All others are split.
	Split(ctx context.Context, s Split) (refused []error, err error)

	// SetBranches records the branches of a topic, in ascending order. Without branches, it
	// removes the record, and the first of the [BranchGuards] if that is stored. It may remove any
	// guard of the topic.
	//
	// A new branch or a plain route may send to the place of a branch that is gone. So if branches
	// is empty or has a name that the record lacks, and the outbox has copies of the topic for
	// names outside branches, it changes nothing and returns those names. It excludes Split on the
	// same topic, so that no such copy can appear after it has looked.
	//
	// A retired branch has a second entry, NAME:retired. It is stored and compared like a name, but
	// a record that gains only such entries waits for no copies. Other entries may have that ending too.
	SetBranches(ctx context.Context, topic string, branches []string) (waiting []string, err error)

	// WaitingBranches returns, in ascending order, the names for which the outbox has ready or held
	// copies of a topic, whatever its record says.
	WaitingBranches(ctx context.Context, topic string) ([]string, error)
}

// Split names the rows of one topic that are to be replaced by copies.
type Split struct {
	Topic string
	// Branches are all branches of the caller's route, in ascending order.
	Branches []string
	// Rows are in the order of delivery.
	Rows []SplitRow
}

// SplitRow is one row of a [Split].
type SplitRow struct {
	Ref
	Key string
	// Branches are those that get a copy. There is at least one.
	Branches []string
}

var (
	// ErrOtherBranches is returned by [Splitter.Split] when the topic's record names other branches.
	ErrOtherBranches = errors.New("other branches are recorded for the topic")
	// ErrBehindRefused marks a row that was not split because an earlier row of its key was refused.
	ErrBehindRefused = errors.New("an earlier event of the key could not be copied")
	// ErrBehindEarlier marks a row that was not split because an earlier row of its key must be split first.
	ErrBehindEarlier = errors.New("an earlier event of the key is still in the outbox")
)

// The controls that concern branches.
const (
	// ControlBranches is the kind of the record of a topic's branches: see [BranchRecord].
	ControlBranches = "branches"
	// ControlBranch is the kind of an operator's pause of a branch. Its name is the naming.CopyTopic of
	// the topic as an operator's pause would name it, or of the empty topic for all topics.
	ControlBranch = "branch"
	// GuardAuthor is the Control.By of a guard: see [BranchGuards].
	GuardAuthor = "postrider/branches"
)

// DroppedNote is the last_error that the history has for a row of [Settlement].Dropped.
const DroppedNote = "dropped by its route"

// BranchRecord returns the control that records the branches of a topic.
func BranchRecord(topic string, branches []string) Control {
	return Control{Kind: ControlBranches, Name: topic, By: GuardAuthor, Reason: strings.Join(branches, ",")}
}

// BranchGuards returns the pauses that an earlier release stores for a topic and its copies, to keep
// releases without branches from them. A store need not write them, and relays ignore them.
func BranchGuards(topic string, branches []string) []Control {
	guards := []Control{{
		Kind: "topic", Name: topic, By: GuardAuthor,
		Reason: "the topic has branches, which this release cannot serve; if you resume it, new events overtake waiting copies and reach only one place",
	}}
	for _, branch := range branches {
		guards = append(guards, Control{
			Kind: "topic", Name: naming.CopyTopic(topic, branch), By: GuardAuthor,
			Reason: "copies for a branch, which this release would send to the wrong place; do not resume",
		})
	}
	return guards
}

// IsGuard reports whether c is the record of a topic's branches or one of their guards, and so
// no operator's pause.
func (c Control) IsGuard() bool { return c.By == GuardAuthor }

// BranchChecker is implemented by a store that can tell beforehand whether it may record branches.
type BranchChecker interface {
	// CheckBranches changes nothing. Its error is marked as misconfigured if a privilege or a
	// migration is missing. It may be called beside any method of the open store.
	CheckBranches(ctx context.Context) error
}
