//go:build linux

package compare

import (
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"
)

// A ledger notes the messages of a stream or topic, in the order of reading.
type ledger struct {
	mu       sync.Mutex
	newest   map[int]int // the last Nth of each account
	distinct int64
	err      error
	// first and last are the broker's times of each backlog.
	first, last map[int]time.Time
}

func newLedger() *ledger {
	return &ledger{newest: map[int]int{}, first: map[int]time.Time{}, last: map[int]time.Time{}}
}

// parse returns the zero event for a body that is none.
func parse(body []byte) (e event) {
	if json.Unmarshal(body, &e) != nil {
		return event{}
	}
	return e
}

// note accepts the next event of an account, and a repetition of an earlier one.
func (l *ledger) note(body []byte, stored time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := parse(body)
	switch next := l.newest[e.Account] + 1; {
	case l.err != nil:
	case e.Nth < 1:
		l.err = fmt.Errorf("not an event: %q", body)
	case e.Nth > next:
		l.err = fmt.Errorf("account %d: event %d arrived before event %d", e.Account, e.Nth, next)
	case e.Nth == next:
		l.newest[e.Account] = next
		l.distinct++
		if first, ok := l.first[e.Backlog]; !ok || stored.Before(first) {
			l.first[e.Backlog] = stored
		}
		if stored.After(l.last[e.Backlog]) {
			l.last[e.Backlog] = stored
		}
	}
}

func (l *ledger) state() (distinct int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.distinct, l.err
}

// duration lasts from the first message of a backlog to its last message or until, whichever is later.
// Kafka's times are whole milliseconds.
func (l *ledger) duration(backlog int, until time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := l.first[backlog]
	return max(l.last[backlog].Sub(first), until.Sub(first), time.Millisecond)
}

// verify reads everything that the relay has delivered, and fails unless it is complete and in order.
func (r *run) verify() *ledger {
	l := newLedger()
	defer r.sink.read(fromStart, l.note)()
	r.await("every committed event to be read", func() bool {
		distinct, err := l.state()
		r.check(err)
		return distinct == r.written.Load()
	})
	return l
}

func TestLedger_FindsGapsAndAcceptsDuplicates(t *testing.T) {
	t.Parallel()
	l, start := newLedger(), time.Unix(100, 0)
	for i, e := range []event{{1, 1, 1}, {2, 1, 1}, {1, 2, 1}, {1, 1, 1}, {1, 3, 0}} {
		l.note(e.payload(), start.Add(time.Duration(i)*time.Second))
	}
	if distinct, err := l.state(); distinct != 4 || err != nil {
		t.Errorf("%d events, %v", distinct, err)
	}
	for emptied, want := range map[time.Time]float64{{}: 2, start.Add(time.Second): 2, start.Add(6 * time.Second): 6} {
		if got := l.duration(1, emptied).Seconds(); got != want {
			t.Errorf("%v seconds until %v, want %v", got, emptied, want)
		}
	}
	for _, body := range [][]byte{event{Account: 1, Nth: 2}.payload(), []byte("{}"), nil} {
		l := newLedger()
		l.note(body, start)
		if _, err := l.state(); err == nil {
			t.Errorf("%q is accepted as the first message", body)
		}
	}
}
