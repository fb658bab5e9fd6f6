package storeapi

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/stored/branchrecord"
)

// Splitter is implemented by a [Store] that can replace an event by one copy for each branch of
// its route. A copy is an ordinary row whose topic is made by naming.CopyTopic, so all that goes by
// topic keeps the branches apart.
//
// The store keeps a [Record] of each topic's branches, as a control of the kind [ControlBranches]. A
// fetch that no longer finds an event because it was split lists that record in Fetched.Paused.
// So relays with different routes cannot let an event overtake a copy of an earlier one.
//
// Several calls may run at once, but never two of Split with rows of one key from one relay. In a
// [MultiSchema], the topics of one call must be of one schema.
type Splitter interface {
	// Split has one result for each split. Their topics differ.
	//
	// It locks the rows in order, waiting for other relays, inserts their copies in that order,
	// and removes the rows without adding them to the history. A copy has a new id, no attempts,
	// no last error and no hold, is not scheduled, and otherwise equals its row but for the topic. A row
	// that is not as its Ref names it is passed over, because another relay or an operator has taken it.
	//
	// A row stays if the outbox has an earlier ready or held row of its topic and non-empty key that
	// does not precede it in Split.Rows, as after a restore that has undone a split. Split looks for such
	// rows in its transaction, before a copy gets its place, and no earlier than it finds the named
	// rows. The result has [ErrBehindEarlier] for that row and for those of its key that follow it.
	//
	// If the database refuses a copy, for example for a user's constraint, its row stays and gets
	// no copy at all. The result then has the cause for that row and [ErrBehindRefused] for later
	// rows of its key, unless the key is empty. All others are split.
	Split(ctx context.Context, splits []Split) []SplitResult

	// SetBranches writes the records of some topics, each whole or not at all. The zero Record removes one.
	// It applies [Record.Over] to each.
	//
	// A new branch or a plain route may send to the place of a branch that is gone. So if a record is
	// removed or gains a branch, and the outbox has copies of the topic for names outside the new
	// record, it leaves that topic alone and returns those names. It excludes Split on the same
	// topic, so that no such copy can appear after it has looked.
	SetBranches(ctx context.Context, records map[string]Record) (map[string]RecordResult, error)
}

// RecordLister is implemented by a [Splitter] that can read records outside a fetch. Its SetBranches
// also renews the time of a record that stays the same. Reads of other stores must not set WithoutRecords.
type RecordLister interface {
	// Records returns the records of some topics, or all records for nil. Its snapshot is no older than
	// that of any read which has returned.
	Records(ctx context.Context, topics []string) ([]Control, error)
	// Retention is how long the store keeps delivered events.
	Retention() time.Duration
}

// Record is what is stored of a topic's branches. All its parts are written in one transaction, and
// read from one snapshot.
type Record struct {
	// List has the branches and their states: see package branchrecord.
	List string
	// Conditions says which events each branch takes. It is empty if that is not known.
	Conditions string
	// Overruled lists, with commas, the branches that an operator has retired while relays had them.
	// Those relays keep them retired. A name counts only while List calls it retired too.
	Overruled string
}

// Entries returns the entries of the list.
func (r Record) Entries() []string {
	return strings.FieldsFunc(r.List, func(c rune) bool { return c == ',' })
}

// Over returns what a relay's record becomes when it replaces a stored one. A relay only repeats an
// operator's retirements and permissions, so one that the stored record lacks was undone after its read.
func (r Record) Over(stored Record) Record {
	permitted := branchrecord.Permissions(r.List)
	for _, name := range branchrecord.Active(stored.List) {
		if branchrecord.Has(r.Overruled, name) || !permitted[name].IsZero() {
			r.List, r.Overruled = branchrecord.Activate(r.List, name), branchrecord.With(r.Overruled, name, false)
		}
	}
	return r
}

// Control returns the record as a read lists it.
func (r Record) Control(topic string) Control {
	return Control{Kind: ControlBranches, Name: topic, By: RecordAuthor, Reason: r.List, Conditions: r.Conditions, Overruled: r.Overruled}
}

// Record undoes [Record.Control].
func (c Control) Record() Record { return Record{c.Reason, c.Conditions, c.Overruled} }

// IsRecord reports whether a control is about a topic's branches, and so no operator's pause. In an
// outbox that awaits [Leaser].Convert, such a control can have the kind of a pause.
func (c Control) IsRecord() bool { return c.By == RecordAuthor }

// RecordsOf returns the records among some controls, by topic.
func RecordsOf(controls []Control) map[string]Record {
	all := map[string]Record{}
	for _, c := range controls {
		if c.Kind == ControlBranches {
			all[c.Name] = c.Record()
		}
	}
	return all
}

// RecordResult names, in ascending order, the branches for which a topic has ready or held copies.
// Waiting are those for which SetBranches has left its record alone.
type RecordResult struct{ Waiting, WithCopies []string }

// SplitResult is the result of one [Split].
type SplitResult struct {
	// Refused is nil, or has an error for each row that stays, in the order of Split.Rows.
	Refused []error
	// Err is [ErrOtherBranches], and nothing has changed, unless the record lists Split.Branches. After
	// any other error, what was done is unknown and the call may be repeated. A repetition may add
	// copies twice only in a store without transactions, and never out of order.
	Err error
}

// Split names the rows of one topic that are to be replaced by copies.
type Split struct {
	Topic string
	// Branches are the entries of the record that the caller expects.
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
	// ControlBranches is the kind of the record of a topic's branches: see [Record].
	ControlBranches = "branches"
	// ControlBranch is the kind of an operator's pause of a branch. Its name is the naming.CopyTopic of
	// the topic as an operator's pause would name it, or of the empty topic for all topics.
	ControlBranch = "branch"
	// RecordAuthor is the Control.By of a record.
	RecordAuthor = "postrider/branches"
)

// DroppedNote is the last_error that the history has for a row of [Settlement].Dropped.
const DroppedNote = "dropped by its route"

// IgnoredNote is the same for a row of [Settlement].Ignored.
const IgnoredNote = "its handler ignores the type"

// Notes returns the last_error of each row that does not keep its own in the history.
func (s Settlement) Notes() map[Ref]string {
	notes := make(map[Ref]string, len(s.Dropped)+len(s.Ignored))
	for _, ref := range s.Dropped {
		notes[ref] = DroppedNote
	}
	for _, ref := range s.Ignored {
		notes[ref] = IgnoredNote
	}
	return notes
}
