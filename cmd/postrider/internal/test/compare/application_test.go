//go:build linux

package compare

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"
)

const (
	accounts    = 10_000
	writers     = 16
	payloadSize = 300
	largeSize   = 8000
)

// An event is the nth of its account, which is its key.
type event struct {
	Account int `json:"account"`
	Nth     int `json:"nth"`
	// Backlog is the number of the backlog that the event is part of, or 0.
	Backlog int `json:"backlog"`
}

// payload is JSON. Its filler is random letters, so that compression flatters no contestant.
func (e event) payload() []byte {
	b := fmt.Appendf(make([]byte, 0, payloadSize), `{"account":%d,"nth":%d,"backlog":%d,"note":"`, e.Account, e.Nth, e.Backlog)
	for len(b) < payloadSize-len(`"}`) {
		b = append(b, 'a'+byte(rand.IntN(26)))
	}
	return append(b, `"}`...)
}

// payload returns the event of a business transaction. A large one lists an order's lines, because
// PostgreSQL compresses it, and random letters would not show what that costs.
func (c contestant) payload(e event) []byte {
	if !c.large {
		return e.payload()
	}
	b := fmt.Appendf(make([]byte, 0, largeSize+100), `{"account":%d,"nth":%d,"lines":[`, e.Account, e.Nth)
	for len(b) < largeSize {
		b = fmt.Appendf(b, `{"id":"%016x","sku":"%08x","quantity":%d,"cents":%d},`, rand.Uint64(), rand.Uint32(), 1+rand.IntN(9), rand.IntN(100_000))
	}
	return append(b[:len(b)-1], "]}"...)
}

// A database holds the tables of one run, and speaks its server's language.
type database interface {
	// placeOrder is the business transaction. It writes 0 or 1 events, and sets e.Nth.
	placeOrder(e *event, events int64) (committing time.Time, err error)
	insertEvents(keys []string, payloads [][]byte)
	// eventCounts and setEventCounts read and write the number of events of each account.
	eventCounts() []int
	setEventCounts(counts []int)
	// deleteEvents empties the outbox in the order of its primary key, cleanupRows at a time. It adds
	// the rows of each statement to deleted.
	deleteEvents(deleted *atomic.Int64)
	isEmpty() bool
	analyze()
	// releaseLog frees what a stopped relay has reserved on the server.
	releaseLog()
}

// transact is the business transaction. It returns its event and the time at which it sent
// COMMIT. The lock on the account puts the account's events in order.
func (r *run) transact(withEvent bool) (e event, committing time.Time, err error) {
	e.Account = rand.IntN(accounts)
	var events int64
	if withEvent {
		events = 1
	}
	committing, err = r.database.placeOrder(&e, events)
	if err == nil {
		r.written.Add(events)
	}
	return e, committing, err
}

// writeBacklog writes 100 events a transaction, with the accounts in the same random order in every run.
func (r *run) writeBacklog(backlog int) {
	counts := r.database.eventCounts()
	for chunk := range slices.Chunk(rand.New(rand.NewPCG(1, 1)).Perm(r.events), 100) {
		var keys []string
		var payloads [][]byte
		for _, i := range chunk {
			account := i % cmp.Or(r.c.keys, accounts)
			counts[account]++
			keys = append(keys, strconv.Itoa(account))
			payloads = append(payloads, event{Account: account, Nth: counts[account], Backlog: backlog}.payload())
		}
		r.database.insertEvents(keys, payloads)
	}
	r.written.Add(int64(r.events))
	r.database.setEventCounts(counts)
	r.database.analyze()
}
