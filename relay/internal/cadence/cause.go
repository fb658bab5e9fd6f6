package cadence

import "time"

// Cause is a reason for which the last read may no longer describe the outbox.
type Cause int

// The causes. To add one, give it a row in effects.
const (
	// Unblocked says that rows which reads have left out may be sent now. A pause or an outage has
	// ended, lanes were gained, or a topic or a destination has waited long enough.
	Unblocked Cause = iota
	// Rerouted says that a reload has given some topics other routes.
	Rerouted
	// ScopeChanged says that the next fetch may leave out other topics or lanes than the last.
	ScopeChanged
	// RowsAdded says that this relay has promoted scheduled rows, or made copies for branches.
	RowsAdded
	// RowsSettled says that outcomes have committed.
	RowsSettled
	// KeyChanged says that a key was held, released or dropped from the buffer.
	KeyChanged
	// KeyReopened says that fetches can bring the rows of a key again. It can recur with every fetch.
	KeyReopened
	// RowsReturned says that rows which may be sent at once have gone back from the buffer to the table.
	RowsReturned
	// RowsLeftBehind says that the table may have a row that is neither in the buffer nor in the stream.
	RowsLeftBehind
	// Looked says that the last fetch was a look, which leaves topics out and does not arm the store.
	Looked
	// FetchAwaited says that some work continues only after the next fetch.
	FetchAwaited

	streamSwitched // the stream has begun or ended
	streamHasGap   // the store says so; in some stores, each update is a gap
)

// effect is what follows from a cause.
type effect struct {
	outdates bool // an empty result no longer shows that nothing is left
	gap      bool // the stream is out of step until the next whole fetch
	rescans  bool // all held keys are scanned at once
	fetch    urgency
}

type urgency int

const (
	asScheduled  urgency = iota
	withinBudget         // as soon as the buffer has room and the read budget allows it
	atOnce               // as soon as the buffer has room
)

var effects = [...]effect{
	Unblocked:      {outdates: true, rescans: true, fetch: atOnce},
	Rerouted:       {outdates: true, gap: true, rescans: true, fetch: atOnce},
	ScopeChanged:   {outdates: true},
	RowsAdded:      {outdates: true, fetch: withinBudget},
	RowsSettled:    {outdates: true},
	KeyChanged:     {outdates: true, gap: true},
	KeyReopened:    {fetch: withinBudget},
	RowsReturned:   {fetch: atOnce},
	RowsLeftBehind: {gap: true},
	Looked:         {fetch: withinBudget},
	FetchAwaited:   {fetch: atOnce},
	streamSwitched: {gap: true, fetch: atOnce},
	streamHasGap:   {gap: true, fetch: withinBudget},
}

// Note applies the effect of a cause.
func (s *Schedule) Note(cause Cause, now time.Time) {
	e := effects[cause]
	if e.outdates {
		s.version.changes++
	}
	if e.gap {
		s.noteGap(now)
	}
	if e.rescans {
		s.scan.restart(now)
	}
	s.requested = max(s.requested, e.fetch)
}

func (s *Schedule) noteGap(now time.Time) {
	s.version.gaps++
	if s.inStep {
		s.inStep = false
		s.fetchBy(now.Add(Shortest))
	}
}

// Version counts the causes so far. A read notes it when it is sent.
type Version struct{ changes, gaps int }

// Version returns the current version.
func (s *Schedule) Version() Version { return s.version }

// Outdated reports whether a fetch might now bring rows that one of this version did not.
func (s *Schedule) Outdated(v Version) bool { return v.changes != s.version.changes }
