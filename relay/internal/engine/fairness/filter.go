package fairness

import (
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/settle"
)

// Filter decides what each fetch leaves out, and which fetches are looks or passes.
type Filter struct {
	*env.Env
	evictor *Evictor
	skipped *skippedRows
	looks   cadence.Looks
	// Looks read other topics than ordinary fetches, and so have a bypass of their own.
	bypass, lookBypass *bypass

	looked       bool // the last fetch was a look, so the next is an ordinary one
	lookFailures int  // of the latest looks, one after the other
}

// NewFilter returns the filter for what an evictor sets aside.
func NewFilter(e *Evictor, settler *settle.Settler, pollInterval time.Duration) *Filter {
	return &Filter{
		Env: e.Env, evictor: e, skipped: e.skipped, looks: cadence.Looks{Poll: pollInterval},
		bypass:     &bypass{loop: e.Loop, batch: e.buffer.Batch(), settler: settler},
		lookBypass: &bypass{loop: e.Loop, batch: e.buffer.Batch(), settler: settler, skipped: e.skipped},
	}
}

// Reset ends the passes, after a change of the server.
func (f *Filter) Reset() {
	f.bypass.reset()
	f.lookBypass.reset()
}

// Skipped is the number of skipped rows.
func (f *Filter) Skipped() int { return f.skipped.rows }

// NextIsLook reports whether the next read must be a look. If one will be, the loop wakes then.
// failing says that the last fetch has failed: a look that fails must not hold up other topics.
func (f *Filter) NextIsLook(failing bool, now time.Time) bool {
	if f.skipped.rows == 0 {
		f.lookBypass.reset()
		return false
	}
	if failing || !f.Loop.Reached(f.looks.Next(), now) {
		return false
	}
	f.evictor.poller.ReadAgain(cadence.FetchAwaited)
	return !f.looked
}

// ExcludedTopics returns the topics that the next read must leave out.
func (f *Filter) ExcludedTopics(isLook bool, now time.Time) []string {
	f.evictor.excludeFull(now)
	router := f.evictor.router
	excluded := router.Excluded()
	if !isLook {
		return slices.AppendSeq(excluded, maps.Keys(f.skipped.topics))
	}
	// Ids are listed for one schema at a time, so the topics of other schemas add nothing to a look's cost.
	schemas := map[string]bool{}
	for name := range f.skipped.topics {
		schemas[router.Topic(name).Schema] = true
	}
	for t := range router.Topics() {
		if schemas[t.Schema] && f.skipped.topics[t.Name] == 0 && !router.Unread(t) {
			excluded = append(excluded, t.Name)
		}
	}
	return excluded
}

// Fetch follows one fetch from its query to its rows. The zero value places the rows of the log stream.
type Fetch struct {
	filter *Filter
	look   *look // nil unless it is one
	bypass *bypass
	pass   bool
	sent   time.Time
}

// Begin completes a query that is about to be sent.
func (f *Filter) Begin(q *storeapi.FetchQuery, isLook bool, now time.Time) Fetch {
	fetch := Fetch{filter: f, bypass: f.bypass, sent: now}
	if isLook {
		allowance := f.evictor.allowances(now)
		f.looks.Begin(now)
		f.skipped.tidy(q.Lanes, now)
		fetch.look, fetch.bypass = newLook(f.skipped, q, allowance, now), f.lookBypass
	}
	fetch.pass = fetch.bypass.apply(q)
	return fetch
}

// IsLook reports whether the fetch has read only the topics with skipped rows.
func (x Fetch) IsLook() bool { return x.look != nil }

// IsPass reports whether the fetch has left out busy keys.
func (x Fetch) IsPass() bool { return x.pass }

// Returned is told whether the fetch has failed.
func (x Fetch) Returned(failed bool, now time.Time) {
	x.filter.looked = x.IsLook()
	if x.IsLook() {
		x.filter.lookReturned(failed, now)
	}
	if failed && x.pass {
		x.bypass.endPass(false, x.sent, now)
	}
}

// lookReturned counts the failures of looks. An ordinary fetch must succeed between two looks, so a
// second failure suggests that the store cannot take so many ids.
func (f *Filter) lookReturned(failed bool, now time.Time) {
	if !failed {
		f.lookFailures = 0
		return
	}
	f.lookFailures++
	if f.lookFailures >= 2 {
		f.lookFailures = 0
		f.skipped.halve(now)
		f.evictor.poller.ReadAgain(cadence.RowsLeftBehind)
	}
}

// Trim is given a reply before its rows are taken. A pass removes the backlogs of busy keys from it.
func (x Fetch) Trim(reply *storeapi.Fetched, now time.Time) {
	if !x.pass {
		x.bypass.fetched(reply, now)
		return
	}
	x.bypass.passed(reply, x.sent, now)
	x.filter.evictor.poller.ReadAgain(cadence.FetchAwaited)
}

// Confirm takes the rows that the store has looked up. It reports false if a look may have hidden a new event.
func (x Fetch) Confirm(probed map[storeapi.RowID]storeapi.Ref) bool {
	return x.look == nil || x.look.confirm(probed)
}

// Place decides where a row of the reply goes. Other reads than looks bring no topic with skipped rows.
func (x Fetch) Place(row *storeapi.Row, t *destinations.Topic) Placement {
	if x.look == nil {
		return ToBuffer
	}
	return x.look.place(row, t)
}

// End is told that the rows of the reply are placed. dropped says that some must be read again.
func (x Fetch) End(reply *storeapi.Fetched, dropped bool, now time.Time) {
	if x.look == nil {
		return
	}
	outcome, forgot := x.look.end(reply, dropped)
	x.filter.looks.End(outcome, x.sent, now)
	if forgot {
		x.filter.evictor.poller.ReadAgain(cadence.RowsLeftBehind)
	}
	x.filter.evictor.poller.ReadAgain(cadence.Looked)
}
