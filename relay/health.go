package relay

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// health owns what is currently wrong with one database. It logs each problem once when it
// begins, and once when it ends.
type health struct {
	log  *slog.Logger
	loop *loop

	err     error             // the latest, while any work fails
	failing map[string]string // the error category of each kind of work that fails
	since   time.Time
	// failures counts all failed work since the start.
	failures int
	// refusals counts the failures after which the catalog is to be read again.
	refusals int
	// unopened is why the first Open has not succeeded yet, or nil. Status reads it.
	unopened atomic.Pointer[string]

	// The other databases' loops read whether this one was ever opened, and whether its lease is being written.
	opened, leased atomic.Bool
	// inForce says that the relay's routes are those in force. The resenders read it.
	inForce atomic.Bool

	// vacancy is why some lanes cannot be served by any relay, or nil. Ready reads it.
	vacancy atomic.Pointer[string]

	// onOldServer is the last count of the events that a switchover has left behind. Status reads it.
	onOldServer atomic.Int64
	// inboxGaps is the sum of the gaps that the resenders have last read. Status reads it.
	inboxGaps atomic.Int64

	historyFails bool
	schemas      []SchemaTrouble
	findings     atomic.Pointer[[]Finding] // of the last housekeeping; Status reads them
}

// note records the result of one kind of work. The kinds are tracked apart, because a
// successful fetch says nothing about a settle that lacks a privilege.
func (h *health) note(work string, err error) {
	if h.loop.stopping && errors.Is(err, context.Canceled) {
		return // the stop cancelled it
	}
	if err == nil {
		h.succeeded(work)
		return
	}
	err = h.loop.timeouts.explain(err)
	h.failures++
	if work != "open" && concernsCatalog(err) {
		h.refusals++
	}
	category := TroubleOf(err)
	logged := slices.Contains(slices.Collect(maps.Values(h.failing)), category)
	if len(h.failing) == 0 {
		h.failing, h.since = map[string]string{}, time.Now()
	}
	h.failing[work], h.err = category, err
	if !logged {
		h.log.Warn(category, "error", safeError(err), hintAttr(HintOf(err)))
	}
}

// noteFirstOpen is note for the time before the loop runs and can answer Status.
func (h *health) noteFirstOpen(err error) {
	h.note("open", err)
	if err == nil {
		h.unopened.Store(nil)
		h.opened.Store(true)
		return
	}
	h.unopened.Store(new(safeError(err)))
}

func (h *health) succeeded(work string) {
	if len(h.failing) == 0 {
		return
	}
	maps.DeleteFunc(h.failing, func(other, category string) bool {
		return other == work || strings.HasPrefix(category, unreachable) // the database answered
	})
	if len(h.failing) == 0 {
		h.err = nil
		h.log.Info("database reachable", "after", time.Since(h.since).Round(time.Millisecond))
	}
}

// forget clears all errors. After lanes have moved, the work that failed may belong to
// another relay, and no success here would clear its error. A problem that persists is
// logged again.
func (h *health) forget() { h.failing, h.err = nil, nil }

// noteVacancy records whether some lanes cannot be claimed.
func (h *health) noteVacancy(err error) {
	if err == nil {
		h.vacancy.Store(nil)
	} else if h.vacancy.Swap(new(causeOf(err))) == nil {
		h.log.Error("lanes missing: their events are not delivered", "error", safeError(err), hintAttr(HintOf(err)))
	}
}

// noteHistory records whether a settle could write the history of delivered events.
func (h *health) noteHistory(err error) {
	if err != nil && !h.historyFails {
		h.log.Error("history not written: delivered events are removed without being kept", "error", safeError(err), hintAttr(HintOf(err)))
	}
	h.historyFails = err != nil
}

// logPostponed follows each announcement of dead letters that the store could not write.
func (h *health) logPostponed(events int) {
	if events > 0 {
		h.log.Warn("dead letters not written yet: their table is locked", "events", events,
			hintAttr("the events stay in the outbox, and are tried again until the lock ends"))
	}
}

// noteFindings records the findings of housekeeping.
func (h *health) noteFindings(findings []Finding) {
	before := h.findings.Swap(&findings)
	for _, f := range findings {
		if before == nil || !slices.Contains(*before, f) {
			h.log.Warn("housekeeping finding", "problem", f.Problem, hintAttr(f.Hint))
		}
	}
}

// noteSchemas records the problems of the schemas of a [MultiSchema].
func (h *health) noteSchemas(troubles []SchemaTrouble) {
	if slices.Equal(troubles, h.schemas) {
		return
	}
	before := map[string]SchemaTrouble{}
	for _, t := range h.schemas {
		before[t.Schema] = t
	}
	for _, t := range troubles {
		if before[t.Schema] != t {
			h.log.Warn("schema in trouble", "schema", t.Schema, "served", t.Served, "problem", t.Problem, hintAttr(t.Hint))
		}
		delete(before, t.Schema)
	}
	for schema := range before {
		h.log.Info("schema no longer in trouble", "schema", schema)
	}
	h.schemas = troubles
}
