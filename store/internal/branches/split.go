package branches

import (
	"errors"
	"fmt"
	"slices"

	"github.com/postrider/postrider/internal/sql/sqlcode"
	"github.com/postrider/postrider/relay"
)

// # Refused copies
//
// A split is nearly always one transaction. A database that refuses a copy fails all of it, and
// does not say for which row. So the rows are split in parts, from first to last, each in its own
// transaction. A part is half as long after a refusal, and twice as long after a success. A refusal
// of a single row is that row's.
//
// Each row is thus tried a constant number of times on average, whether one is refused or all.
// Every part leaves a state that a shorter split could have left too.

// Try splits the first rows of a part in one transaction, and returns their number, which is at
// least one if the part has rows. After an error it has split none, or else the error is
// neither [Refused] nor that of [Earlier.Check].
type Try func(part relay.Split) (done int, err error)

type refusal struct{ error }

// Refused marks an error of a [Try] as the fault of one of its rows.
func Refused(err error) error { return refusal{err} }

// Refuses reports whether an error of a SQL server can be about the values of a row.
func Refuses(kind sqlcode.Kind) bool {
	return kind.In(sqlcode.Other, sqlcode.CheckFailed, sqlcode.TooLarge, sqlcode.BadValue, sqlcode.WrongType, sqlcode.NoDefault, sqlcode.Raised)
}

// ErrSuppressed is the cause for a row whose copy the database has skipped or replaced without an
// error. Exempt copies from the trigger or the conflict clause that does this.
var ErrSuppressed = errors.New("a trigger or a conflict clause of the outbox has discarded a copy")

// maxTopicBytes is the limit of every outbox. Not all of them enforce it.
const maxTopicBytes = 255

// Split implements [relay.Splitter].Split. A part has at most maxCopies copies, or a single row.
func Split(s relay.Split, maxCopies int, try Try) (refused []error, err error) {
	sp := &split{Split: s, maxCopies: maxCopies, firstRefused: map[string]int{}}
	if err := sp.check(); err != nil {
		return nil, err
	}
	sp.stopDescending()
	for next, size, begun := 0, len(s.Rows), false; ; {
		part, places := sp.part(next, size)
		if len(places) == 0 && begun { // even without rows, the first part checks the record
			return sp.result(), nil
		}
		done, err := try(part)
		cause, isRefusal := errors.AsType[refusal](err)
		overtaking, overtakes := errors.AsType[overtakingError](err)
		switch {
		case overtakes:
			sp.stop(places, overtaking.earlier)
		case isRefusal && len(places) > 1:
			size = len(places) / 2
		case isRefusal && len(places) == 1:
			sp.refuse(places[0], cause.error)
			next, size = places[0]+1, 1
		case errors.Is(err, relay.ErrOtherBranches) && next > 0: // that error would promise that nothing has changed
			return nil, fmt.Errorf("the branches of topic %q were changed during the split", s.Topic)
		case err != nil:
			return nil, err
		case done > 0:
			next, size = places[done-1]+1, 2*done
		}
		begun = true
	}
}

// split is one call of [Split].
type split struct {
	relay.Split
	maxCopies    int
	refused      []error // nil until a row is
	firstRefused map[string]int
}

// check refuses the rows whose copies would have too long a topic. It fails if a row would vanish
// without a copy, or get one that no guard covers.
func (s *split) check() error {
	for i, row := range s.Rows {
		if len(row.Branches) == 0 {
			return fmt.Errorf("event %s of topic %q: no branch is named", row.EventID, s.Topic)
		}
		for _, name := range row.Branches {
			if _, ok := slices.BinarySearch(s.Branches, name); !ok {
				return fmt.Errorf("event %s of topic %q: branch %q is not among those of the route", row.EventID, s.Topic, name)
			}
			if room := maxTopicBytes - len(relay.CopyTopic("", "")); len(s.Topic)+len(name) > room {
				s.refuse(i, relay.Hint(fmt.Errorf("the topic and the name of branch %q have more than %d bytes together", name, room),
					"shorten the name of the branch"))
			}
		}
	}
	return nil
}

func (s *split) refuse(i int, cause error) {
	if s.refused == nil {
		s.refused = make([]error, len(s.Rows))
	}
	s.refused[i] = cause
	if key := s.Rows[i].Key; key != "" && !s.behind(i) {
		s.firstRefused[key] = i
	}
}

func (s *split) behind(i int) bool {
	first, ok := s.firstRefused[s.Rows[i].Key]
	return ok && first < i
}

// part returns up to size rows that may be split, beginning at next, and their indexes.
func (s *split) part(next, size int) (part relay.Split, places []int) {
	part = relay.Split{Topic: s.Topic, Branches: s.Branches}
	for i, copies := next, 0; i < len(s.Rows) && len(places) < size; i++ {
		if s.refused != nil && (s.refused[i] != nil || s.behind(i)) {
			continue
		}
		if copies += len(s.Rows[i].Branches); copies > s.maxCopies && len(places) > 0 {
			break
		}
		part.Rows, places = append(part.Rows, s.Rows[i]), append(places, i)
	}
	return part, places
}

func (s *split) result() []error {
	for i := range s.refused {
		switch {
		case !s.behind(i):
		case errors.Is(s.refused[s.firstRefused[s.Rows[i].Key]], relay.ErrBehindEarlier):
			s.refused[i] = relay.ErrBehindEarlier
		default:
			s.refused[i] = relay.ErrBehindRefused
		}
	}
	return s.refused
}
