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
	connections = writers + 2 // for Debezium's job, and for an old snapshot
	payloadSize = 300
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

// A database holds the tables of one run, and speaks its server's language.
type database interface {
	// placeOrder is the business transaction. It writes one event, and sets e.Nth.
	placeOrder(e *event) (committing time.Time, err error)
	insertEvents(keys []string, payloads [][]byte)
	// eventCounts and setEventCounts read and write the number of events of each account.
	eventCounts() []int
	setEventCounts(counts []int)
	// deleteEvents empties the outbox in one pass, and adds the rows to deleted.
	deleteEvents(deleted *atomic.Int64)
	isEmpty() bool
	// hasHistory reports whether Postrider's history has an event.
	hasHistory() bool
	analyze()
	// releaseLog frees what a stopped relay has reserved on the server.
	releaseLog()
}

// transact is the business transaction. It returns its event and the time at which it sent
// COMMIT. The lock on the account puts the account's events in order.
func (r *run) transact() (e event, committing time.Time, err error) {
	e.Account = rand.IntN(accounts)
	committing, err = r.database.placeOrder(&e)
	if err == nil {
		r.written.Add(1)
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
