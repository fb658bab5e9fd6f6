package branches

import (
	"errors"
	"fmt"
	"slices"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/storeapi"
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
// not from [Refused], [Earlier.Check] or [Part.CheckRecords].
type Try func(part Part) (done int, err error)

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

// maxTopics bounds the topics of one transaction, and so the size of its statements.
const maxTopics = 500

// Split implements [Bulk].Split. A part has at most maxCopies copies, or a single row.
func Split(splits []storeapi.Split, maxCopies int, try Try) []storeapi.SplitResult {
	s := &split{Part: PartOf(splits...), maxCopies: maxCopies, firstRefused: map[storeapi.Key]int{}, failed: map[string]error{}}
	at := 0
	for _, one := range splits {
		if err := s.check(one, at); err != nil {
			s.failed[one.Topic] = err
		} else if len(one.Rows) == 0 {
			s.rowless = append(s.rowless, one.Topic)
		}
		at += len(one.Rows)
	}
	s.stopDescending()
	if err := s.run(try); err != nil {
		for _, topic := range s.rowless {
			s.failed[topic] = err
		}
		for _, row := range s.Rows[s.next:] {
			s.failed[row.Key.Topic] = err
		}
	}
	return s.results(splits)
}

// split is one call of [Split].
type split struct {
	Part
	maxCopies    int
	next         int      // the first row that is not decided
	rowless      []string // topics without rows, whose records have yet to be checked
	refused      []error  // nil until a row is
	firstRefused map[storeapi.Key]int
	failed       map[string]error // by topic
}

func (s *split) run(try Try) error {
	for size := len(s.Rows); ; {
		part, places := s.part(size)
		if len(part.Records) == 0 {
			return nil
		}
		done, err := try(part)
		cause, isRefusal := errors.AsType[refusal](err)
		overtaking, overtakes := errors.AsType[overtakingError](err)
		others, differs := errors.AsType[otherRecordsError](err)
		switch {
		case differs:
			s.leaveOut(others.topics)
		case overtakes:
			s.stop(places, overtaking.earlier)
		case isRefusal && len(places) > 1:
			size = len(places) / 2
		case isRefusal && len(places) == 1:
			s.refuse(places[0], cause.error)
			s.next, size = places[0]+1, 1
		case err != nil:
			return err
		case done > 0:
			s.next, size = places[done-1]+1, 2*done
		}
		s.rowless = nil
	}
}

// leaveOut fails the topics that have other records.
func (s *split) leaveOut(topics []string) {
	for _, topic := range topics {
		s.failed[topic] = storeapi.ErrOtherBranches
		if s.next > 0 && s.Rows[s.next-1].Key.Topic == topic { // that error would promise that nothing has changed
			s.failed[topic] = fmt.Errorf("the branches of topic %q were changed during the split", topic)
		}
	}
}

// check refuses the rows whose copies would have too long a topic. It fails if a row would vanish
// without a copy, or get one that the record does not cover. at is the index of the topic's first row.
func (s *split) check(one storeapi.Split, at int) error {
	for i, row := range one.Rows {
		if len(row.Branches) == 0 {
			return fmt.Errorf("event %s of topic %q: no branch is named", row.EventID, one.Topic)
		}
		for _, name := range row.Branches {
			if _, ok := slices.BinarySearch(one.Branches, name); !ok {
				return fmt.Errorf("event %s of topic %q: branch %q is not among those of the route", row.EventID, one.Topic, name)
			}
			if room := maxTopicBytes - len(naming.CopyTopic("", "")); len(one.Topic)+len(name) > room {
				s.refuse(at+i, errclass.Hint(fmt.Errorf("the topic and the name of branch %q have more than %d bytes together", name, room),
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
	if key := s.Rows[i].Key; key.Key != "" && !s.behind(i) {
		s.firstRefused[key] = i
	}
}

func (s *split) behind(i int) bool {
	first, ok := s.firstRefused[s.Rows[i].Key]
	return ok && first < i
}

// part returns up to size of the next rows that may be split, and their indexes.
func (s *split) part(size int) (part Part, places []int) {
	part = Part{Records: map[string]string{}, Rows: make([]Row, 0, min(size, len(s.Rows)-s.next))}
	for i, copies := s.next, 0; i < len(s.Rows) && len(places) < size; i++ {
		topic := s.Rows[i].Key.Topic
		if s.failed[topic] != nil || s.refused != nil && (s.refused[i] != nil || s.behind(i)) {
			continue
		}
		copies += len(s.Rows[i].Branches)
		if copies > s.maxCopies && len(places) > 0 || len(part.Records) == maxTopics && part.Records[topic] == "" {
			break
		}
		part.Records[topic] = s.Records[topic]
		part.Rows, places = append(part.Rows, s.Rows[i]), append(places, i)
	}
	for _, topic := range s.rowless {
		part.Records[topic] = s.Records[topic]
	}
	return part, places
}

func (s *split) results(splits []storeapi.Split) []storeapi.SplitResult {
	results, refused := make([]storeapi.SplitResult, len(splits)), s.refusals()
	for i, one := range splits {
		results[i].Err = s.failed[one.Topic]
		if refused == nil {
			continue
		}
		if results[i].Err == nil {
			results[i].Refused = refused[:len(one.Rows)]
		}
		refused = refused[len(one.Rows):]
	}
	return results
}

func (s *split) refusals() []error {
	for i := range s.refused {
		switch {
		case !s.behind(i):
		case errors.Is(s.refused[s.firstRefused[s.Rows[i].Key]], storeapi.ErrBehindEarlier):
			s.refused[i] = storeapi.ErrBehindEarlier
		default:
			s.refused[i] = storeapi.ErrBehindRefused
		}
	}
	return s.refused
}
