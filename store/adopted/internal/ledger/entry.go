package ledger

// Kind says what happens to a table's rows after their delivery.
type Kind int

// The kinds of tables.
const (
	Marked    Kind = iota // they stay, with a mark
	Untouched             // they stay as they are
	Deleted               // they are deleted
	Recycled              // they are deleted, and the next INSERT may get the same number
)

// Row is the evidence by which the ledger recognizes an event.
type Row struct {
	Number int64
	// Created is the time of creation in microseconds, or 0 if the table has none.
	Created int64
	// Digest is a hash of the content, or 0 if the content was not read.
	Digest uint64
	// Replayed says that an operator sends the row again.
	Replayed bool
	// Tried says that a relay has recorded a failure, a hold or an edit of the row.
	Tried bool
	// Dead says that the row ends as a dead letter.
	Dead bool
}

// phase says what it means if an entry's number has an unsent row.
type phase uint8

const (
	unsent     phase = iota // that is expected, and the row may have been edited
	repeatable              // it is the same event if it has the same content
	ended                   // that is unexpected
)

// entry is the record of the event that last had a number.
type entry struct {
	epoch, created int64
	digest         uint64
	phase          phase
}

// stamp returns the digest by which a settlement names a row. It includes the epoch, so that
// a repeated settlement does not match an equal row that has reused the number.
func stamp(digest uint64, epoch int64) uint64 {
	if digest == 0 {
		return 0
	}
	return digest ^ uint64(epoch)<<1 // digests are odd, so this is not 0
}

// Precise reports whether a time of creation has a fraction of a second. Two rows with one
// number can share a whole second, but hardly such a time.
func Precise(created int64) bool { return created%1e6 != 0 }

// knownByTime reports whether the time alone tells a row from others with its number. The ledger
// then needs neither the row's digest nor its phase.
func (k Kind) knownByTime(r Row) bool { return k != Recycled && Precise(r.Created) }

func (k Kind) entry(r Row, epoch int64, p phase) entry {
	if k.knownByTime(r) {
		return entry{epoch: epoch, created: r.Created}
	}
	return entry{epoch: epoch, created: r.Created, digest: r.Digest, phase: p}
}

// lastPhase returns the phase of a row that is settled. Operators start a cursor over, and take
// the mark off a row that was never delivered.
func (k Kind) lastPhase(r Row) phase {
	if k == Untouched || k == Marked && r.Dead {
		return repeatable
	}
	return ended
}

type verdict int

const (
	sameEvent verdict = iota
	newEvent
	uncertain
)

// compare says whether an unsent row is the entry's event. restarted says that a number just
// below has been reused more often than this one.
//
// A replayed or retried row is the same event, unless a restore has put an older row under its number, or it
// has no time, its content has changed and the numbers have restarted. Any other row is new if it has
// another time, and the same if it has the same precise time. The number of an undelivered event belongs to
// that event, edited, unless the numbers have restarted. Beyond that, other content makes a new event. The
// same time in whole seconds, in a table that keeps its rows, means that somebody has removed the mark by
// hand. A row that equals a delivered event in every other way is uncertain, except in a [Recycled] table,
// such as one of SQLite, where it is always new.
func (k Kind) compare(e entry, r Row, restarted bool) verdict {
	timed := e.created != 0 && r.Created != 0
	digested := e.digest != 0 && r.Digest != 0
	changed := digested && e.digest != r.Digest
	switch {
	case changed && restarted && !timed: // what is recorded about the row belongs to its predecessor
		return newEvent
	case timed && (r.Replayed || k == Untouched) && rounded(e.created, r.Created): // a cursor also sends such rows again
		return sameEvent
	case timed && r.Created < e.created && e.epoch > 0: // a restore has brought back a predecessor
		return newEvent
	case r.Replayed:
		return sameEvent
	case timed && e.created != r.Created:
		return newEvent
	case timed && k.knownByTime(r):
		return sameEvent
	case !timed && Precise(e.created) && !digested: // the row has lost its time, and the entry has nothing else
		if restarted {
			return newEvent
		}
		return uncertain
	case e.phase == unsent:
		if changed && !r.Tried && (restarted || k == Recycled) {
			return newEvent
		}
		return sameEvent
	case changed, e.phase == ended && (k == Recycled || restarted && !timed), !digested && !timed && (restarted || k == Deleted):
		return newEvent
	case timed && k != Deleted, e.phase == repeatable && (timed || !restarted):
		return sameEvent
	}
	return uncertain
}

// rounded reports whether a column that lost precision may have made one time of another.
func rounded(was, is int64) bool {
	for unit := int64(10); unit <= 1e6; unit *= 10 {
		if is%unit == 0 && was%unit != 0 && max(is-was, was-is) < unit {
			return true
		}
	}
	return false
}
