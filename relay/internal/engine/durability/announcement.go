package durability

import (
	"cmp"
	"sync"
	"time"
)

// announcement lets batches wait until the record has an entry that covers them if their relay dies. That is
// a sender (sender.go), or a count of drops (overflow.go). Its times are by this process's clock. It is safe
// for concurrent use.
type announcement struct {
	// limit is the longest wait of a batch. No batch waits once writes have failed or hung for that long.
	limit time.Duration
	// asked interrupts a round that waits for something else.
	asked chan struct{}

	mu    sync.Mutex
	until time.Time // the end of the relay's entry
	// wanted is nil unless a batch has found no entry. It is closed when there is one.
	wanted chan struct{}
	// writingSince is when the first write since the last success began, and running when the present one did.
	writingSince, running time.Time
}

// await calls ask if the relay is not on record, and waits until it is. It takes no context, because
// a batch that has run out of time may still have events to record.
func (n *announcement) await(ask func()) {
	if wanted, wait := n.want(); wait > 0 {
		ask()
		select {
		case <-wanted:
		case <-time.After(wait):
		}
	}
}

// want returns what a batch must wait for, and for how long at most.
func (n *announcement) want() (<-chan struct{}, time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	if now.Before(n.until) {
		return nil, 0
	}
	if n.wanted == nil {
		n.wanted = make(chan struct{})
		n.writingSince = n.running // an earlier failure says nothing about the next write
	}
	return n.wanted, n.limit - now.Sub(cmp.Or(n.writingSince, now))
}

func (n *announcement) isWanted() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.wanted != nil
}

// withdraw precedes a write that removes the entry.
func (n *announcement) withdraw() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.until = time.Time{}
}

// beginWrite precedes each write of the checkpoint.
func (n *announcement) beginWrite() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.running = time.Now()
	n.writingSince = cmp.Or(n.writingSince, n.running)
}

// endWrite takes its result.
func (n *announcement) endWrite(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.running = time.Time{}
	if err == nil {
		n.writingSince = time.Time{}
	}
}

// delaysBatches reports after a failed write whether batches still wait for the next.
func (n *announcement) delaysBatches() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Since(n.writingSince) < n.limit
}

// confirm follows a write that has set the entry. until is zero if it has left none.
func (n *announcement) confirm(until time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.until = until
	if n.wanted != nil && !until.IsZero() {
		close(n.wanted)
		n.wanted = nil
	}
}
