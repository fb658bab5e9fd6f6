package eventloop

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/text/instant"
	"github.com/postrider/postrider/relay/internal/backoff"
)

// Timeouts owns how long a statement on the outbox may take, and explains why one timed out.
//
// A connection that has gone silent looks like a slow statement. Giving up early is right for the
// first, but would never let the second finish. So a statement normally gets less than a lease.
// After one has been slow or has timed out, all statements get their full time for a while.
//
// Statements about the lease tell the two causes apart. They are short, have their own
// connection, and report a lock before their time is over. If one of them times out, the server
// or the network is silent, and the statements that began earlier prove no slowness. A statement
// counts as slow only once a later statement about the lease has succeeded.
//
// In an exhausted pool they also time out, behind the slow statement. So two statements in a row
// that time out, with an answer about the lease between them, count as slow in any case.
type Timeouts struct {
	short    time.Duration // 0 if the store has no connection that could go silent
	slowAt   time.Time     // when the latest slow statement began
	silentAt time.Time     // when a statement about the lease last timed out

	readAt     time.Time // when a fetch last succeeded
	answeredAt time.Time // when the last successful statement about the lease began
	cutAt      time.Time // when another statement last used up the short limit
	cutTwiceAt time.Time // when that last happened twice in a row
}

// The full times of statements.
const (
	FetchTimeout       = 30 * time.Second
	MaintenanceTimeout = 30 * time.Second
	// SettleTimeout is long: nothing is lost while a settlement is in flight, and cancelling
	// it under load would only repeat the work.
	SettleTimeout = 30 * time.Second
)

// slowFor is how long statements get their full time after a slow one began.
const slowFor = 2 * time.Minute

// Limit returns the time for a statement whose full time is longest.
func (t *Timeouts) Limit(longest time.Duration, now time.Time) time.Duration {
	onlySlow := t.slowAt.After(t.silentAt) && t.answeredAt.After(t.slowAt)
	wasSlow := onlySlow && now.Sub(t.slowAt) < slowFor
	if t.short == 0 || wasSlow || now.Sub(t.cutTwiceAt) < slowFor {
		return longest
	}
	return min(t.short, longest)
}

// Returned is told how long a statement took, whatever its result.
func (t *Timeouts) Returned(began time.Time, took time.Duration) {
	if end := began.Add(took); took >= t.short/10*9 { // the server gives up a little earlier
		if began.After(t.cutAt) && began.Sub(t.cutAt) < 2*backoff.ResumeWithin && t.answeredAt.After(t.slowAt) {
			t.cutTwiceAt = end
		}
		t.cutAt = end
	}
	if took > t.short/2 {
		t.slowAt = instant.Later(t.slowAt, began)
	}
}

// LeaseReturned is told the result of a statement about the lease, and explains it.
func (t *Timeouts) LeaseReturned(sent time.Time, err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		t.silentAt = time.Now()
	} else if err == nil {
		t.answeredAt = sent
	}
	return t.Explain(err)
}

// Read is told that a fetch has succeeded.
func (t *Timeouts) Read() { t.readAt = time.Now() }

// Explain adds the likely cause to the error of a statement that the relay has given up.
func (t *Timeouts) Explain(err error) error {
	switch {
	case t.short == 0 || !errors.Is(err, context.DeadlineExceeded):
		return err
	case time.Since(t.silentAt) <= t.short && t.readAt.After(t.silentAt.Add(-t.short/2)):
		return errclass.Trouble(errclass.Hint(err, "the server answers reads, but writes hang: check the free space on its disks, "+
			"the replicas that must confirm its commits, and the network"), errclass.Unreachable+": connection silent")
	case time.Since(t.silentAt) <= t.short:
		return errclass.Trouble(errclass.Hint(err, "even short statements get no answer: check the network to the database, "+
			"including firewalls and proxies, and whether the server is frozen, has a full disk or has failed over"), errclass.Unreachable+": connection silent")
	case errclass.TroubleOf(err) == errclass.Unreachable: // the store could not connect, and says so
		return err
	}
	return errclass.Hint(err, "the network has dropped a connection silently, or the statement is slow; the relay reconnects. If this repeats, "+
		cmp.Or(errclass.HintOf(err), "look for slow statements and for locks on the outbox"))
}
