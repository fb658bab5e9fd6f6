// Package rules holds the decisions that are the same for every database: which held rows may
// be sent, what fits into a read, and which part of a settlement counts. It contains no SQL and does no I/O.
package rules

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
)

// RetryWait returns how long a retry still waits if its time lies ahead by the given amount. A
// time beyond longest was written by a clock that has since been set back, and counts as due.
func RetryWait[T ~int64](ahead, longest T) T {
	if ahead > longest {
		return 0
	}
	return max(ahead, 0)
}

// Held is the state of a held row.
type Held struct {
	Blocked bool          // it waits for an operator
	Wait    time.Duration // until its retry is due
	Behind  bool          // it is held only because an earlier row was
	// BehindUnheld says that an earlier row of its key is not held. Another relay may be
	// sending that row, and nothing may overtake it.
	BehindUnheld bool
}

// Waits reports whether the row waits for an operator or for its retry.
func (h Held) Waits() bool { return h.Blocked || h.Wait > 0 }

// Admit reports whether the row may be sent after n earlier rows of its key were admitted.
// If not, it records the reason in read, and no later row of the key may be sent either.
func (h Held) Admit(read *storeapi.KeyRead, n, limit int) bool {
	switch {
	case h.Waits():
		if n == 0 {
			read.Blocked, read.Wait = h.Blocked, h.Wait
		}
		return false
	case n == limit, h.BehindUnheld:
		read.More = true
		return false
	case n == 0:
		read.Behind = h.Behind
	}
	return true
}

// ReadKeysBytes bounds the payloads of one [storeapi.Store].ReadKeys.
const ReadKeysBytes = 16 << 20

// Budget bounds the bytes of one read. The first row always fits, or a large row would never
// be sent.
type Budget struct {
	Left    int64
	started bool
}

// Take reports whether a row of the given size fits, and if so deducts it.
func (b *Budget) Take(size int64) bool {
	if b.started && size > b.Left {
		return false
	}
	b.Left, b.started = b.Left-size, true
	return true
}

// RowSize estimates the memory of a row, without its topic, which rows may share.
func RowSize(r *storeapi.Row) int64 {
	n := 256 + len(r.Payload) + len(r.Key.Key) + len(r.Type) + len(r.ContentType)
	for name, value := range r.Headers {
		n += len(name) + len(value) + 32
	}
	return int64(n)
}

// Saturate keeps a counter within its column, so that one row cannot fail a whole batch.
func Saturate(n int) int32 { return int32(min(max(n, 0), math.MaxInt32)) }

// LockOrder returns pointers to the items in ascending order of id, so that two settlements
// never lock the same rows in different orders.
func LockOrder[T any](items []T, ref func(*T) *storeapi.Ref) []*T {
	out := make([]*T, len(items))
	for i := range items {
		out[i] = &items[i]
	}
	slices.SortFunc(out, func(a, b *T) int { return cmp.Compare(ref(a).ID.Int(), ref(b).ID.Int()) })
	return out
}

// Integers returns the ids as integers.
func Integers(ids []storeapi.RowID) []int64 {
	out := make([]int64, len(ids))
	for i, id := range ids {
		out[i] = id.Int()
	}
	return out
}

// UUIDTexts returns four texts for each id: with and without hyphens, in lower and upper case.
func UUIDTexts(ids []storeapi.RowID) []string {
	list := make([]string, 0, 4*len(ids))
	for _, id := range ids {
		var uuid outbox.ID
		binary.BigEndian.PutUint64(uuid[:8], id.Hi)
		binary.BigEndian.PutUint64(uuid[8:], id.Lo)
		text := uuid.String()
		bare := strings.ReplaceAll(text, "-", "")
		list = append(list, text, bare, strings.ToUpper(text), strings.ToUpper(bare))
	}
	return list
}

// postponement is how long an event waits after it could not become a dead letter.
const postponement = 10 * time.Second

// PostponeDead turns the dead letters of a settlement into retries, for use while their table is
// locked. Waiting for that lock would stop the outcomes of all other keys too. It returns their number.
func PostponeDead(s *storeapi.Settlement) int {
	dying := map[storeapi.RowID]bool{}
	for _, d := range s.Dead {
		dying[d.ID] = true
	}
	s.Marks = slices.DeleteFunc(slices.Clone(s.Marks), func(m storeapi.Mark) bool { return dying[m.ID] })
	for _, d := range s.Dead {
		s.Marks = append(s.Marks, storeapi.Mark{
			Ref: d.Ref, Held: storeapi.HeldRetry, After: postponement, Attempts: d.Attempts,
			Error: errclass.CleanText("not a dead letter yet, because their table is locked: "+d.Cause, 1000),
		})
	}
	s.Dead = nil
	return len(dying)
}

// Only returns the part of a settlement that is about the rows for which has is true.
func Only(s storeapi.Settlement, has func(storeapi.RowID) bool) storeapi.Settlement {
	other := func(r storeapi.Ref) bool { return !has(r.ID) }
	s.Delivered = slices.DeleteFunc(slices.Clone(s.Delivered), other)
	s.Dropped = slices.DeleteFunc(slices.Clone(s.Dropped), other)
	s.Ignored = slices.DeleteFunc(slices.Clone(s.Ignored), other)
	s.Marks = slices.DeleteFunc(slices.Clone(s.Marks), func(m storeapi.Mark) bool { return other(m.Ref) })
	s.Dead = slices.DeleteFunc(slices.Clone(s.Dead), func(d storeapi.Death) bool { return other(d.Ref) })
	return s
}

// CompareKeys orders keys by topic, and then by key.
func CompareKeys(a, b storeapi.Key) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Key, b.Key))
}
