package eventloop

import (
	"context"
	"time"
)

// # Stopping
//
//	stop ──► drain: batches return, outcomes are settled ──► ShutDown ──► leave
//	              at most DrainTimeout                    at most a second
//
// The end of Run's context cancels no batch, or each deployment would cause duplicates.
// Batches are cancelled when the drain time is over. The outcomes that they still report
// are settled within a grace period. Work that has not returned by then is abandoned, so a
// stop is never worse than a crash and never much longer than configured.
//
// Statements that are no longer needed, such as a fetch or a renewal, may finish too. They
// are short, and a cancelled one sends a cancel request to the server. PgBouncer 1.18
// crashes, with all its clients, if the sender of a cancel request exits before the request
// is passed on.

// GracePeriod is how long after the drain an outcome may take to be settled.
const GracePeriod = 500 * time.Millisecond

// Stop begins the drain.
func (l *Loop) Stop(drain time.Duration) {
	l.stopping, l.stopBy = true, time.Now().Add(drain)
	l.endActive()
}

// Stopping reports whether the run is ending. No new work starts then.
func (l *Loop) Stopping() bool { return l.stopping }

// StopBy returns when the batches in flight are cancelled. It is zero until Stop is called.
func (l *Loop) StopBy() time.Time { return l.stopBy }

// ShutDown cancels the batches in flight and waits for all work. During the grace period it
// calls settle, which reports whether all outcomes have committed. It returns false if it
// abandoned work.
func (l *Loop) ShutDown(settle func(now time.Time) bool) bool {
	l.stopping = true
	l.cancelPublishes()
	grace, cancel := context.WithTimeout(context.Background(), GracePeriod)
	defer cancel()
	for grace.Err() == nil {
		if settle(l.BeginStep()) && l.running == 0 {
			return true
		}
		l.Await(grace.Done())
	}
	l.cancelQueries()
	last, cancel := context.WithTimeout(context.Background(), GracePeriod/2)
	defer cancel()
	for l.running > 0 && last.Err() == nil {
		l.BeginStep()
		l.Await(last.Done())
	}
	close(l.abandoned)
	return l.running == 0
}
