//go:build linux

package compare

import (
	"sync/atomic"
	"syscall"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"
)

// A deleter says who empties the outbox in a drain.
type deleter int

const (
	unmeasured deleter = iota
	byRelay
	// byJob is the clean-up that Debezium leaves to its users. It reads the log, so the job need not wait for it.
	byJob
)

// cleanupRows is how many rows the job deletes in one statement.
const cleanupRows = 1000

// drain starts the relays on a backlog. It returns the number of the backlog that counts, and when
// its last row was deleted.
func (r *run) drain() (backlog int, emptied time.Time) {
	emptied = r.deliverBacklog(1)
	r.figures[report.PeakMemory] = r.peakMiB()
	if !r.c.jvm {
		return 1, emptied
	}
	return 2, r.deliverBacklog(2)
}

// deliverBacklog writes a backlog before the relays start, or while they are suspended.
func (r *run) deliverBacklog(backlog int) (emptied time.Time) {
	before := r.sink.count()
	if r.relays == nil {
		r.writeBacklog(backlog)
		r.startRelays()
	} else {
		r.signalRelays(syscall.SIGSTOP)
		r.writeBacklog(backlog)
		r.signalRelays(syscall.SIGCONT)
	}
	switch r.c.deleter {
	case byJob: // it starts with the first message, as the drain's clock does
		r.await("the first event to reach the broker", func() bool { return r.sink.count() > before })
		r.cleanUp()
		emptied = time.Now()
	case byRelay:
		r.awaitDelivery()
		r.await("the outbox to be empty", func() bool {
			emptied = time.Now() // the query sees the table as of its start, and may pass many dead rows
			return r.database.isEmpty()
		})
	}
	r.catchUp()
	return emptied
}

// cleanUp runs the job that deletes one backlog.
func (r *run) cleanUp() {
	var deleted atomic.Int64
	if r.database.deleteEvents(&deleted); deleted.Load() != int64(r.events) {
		r.t.Fatalf("the clean-up deleted %d of %d rows", deleted.Load(), r.events)
	}
}
