package env

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/errclass"
)

// health owns what is currently wrong with one database. It logs each problem once when it
// begins, and once when it ends.
type health struct {
	log  *slog.Logger
	loop *eventloop.Loop

	Err     error             // the latest, while any work fails
	failing map[string]string // the error category of each kind of work that fails
	since   time.Time
	// Failures counts all failed work since the start.
	Failures int
	// refusals counts the failures after which the catalog is to be read again.
	refusals int
	// Unopened is why the first Open has not succeeded yet, or nil. Status reads it.
	Unopened atomic.Pointer[string]

	// The other databases' loops read whether this one was ever opened, and whether its lease is being written.
	Opened, Leased atomic.Bool
	// InForce says that the relay's routes are those in force. The resenders read it.
	InForce atomic.Bool

	// Vacancy is why some lanes cannot be served by any relay, or nil. Ready reads it.
	Vacancy atomic.Pointer[string]

	// OnOldServer is the last count of the events that a switchover has left behind. Status reads it.
	OnOldServer atomic.Int64
	// InboxGaps is the sum of the gaps that the resenders have last read. Status reads it.
	InboxGaps atomic.Int64

	historyFails bool
	Schemas      []driver.SchemaTrouble
	Findings     atomic.Pointer[[]driver.Finding] // of the last housekeeping; Status reads them
}

// Note records the result of one kind of work. The kinds are tracked apart, because a
// successful fetch says nothing about a settle that lacks a privilege.
func (h *health) Note(work string, err error) {
	if h.loop.Stopping && errors.Is(err, context.Canceled) {
		return // the stop cancelled it
	}
	if err == nil {
		h.Succeeded(work)
		return
	}
	err = h.loop.Timeouts.Explain(err)
	h.Failures++
	if work != "open" && errclass.ConcernsCatalog(err) {
		h.refusals++
	}
	category := errclass.TroubleOf(err)
	logged := slices.Contains(slices.Collect(maps.Values(h.failing)), category)
	if len(h.failing) == 0 {
		h.failing, h.since = map[string]string{}, time.Now()
	}
	h.failing[work], h.Err = category, err
	if !logged {
		h.log.Warn(category, "error", errclass.SafeError(err), errclass.HintAttr(errclass.HintOf(err)))
	}
}

// noteFirstOpen is note for the time before the loop runs and can answer Status.
func (h *health) noteFirstOpen(err error) {
	h.Note("open", err)
	if err == nil {
		h.Unopened.Store(nil)
		h.Opened.Store(true)
		return
	}
	h.Unopened.Store(new(errclass.SafeError(err)))
}

func (h *health) Succeeded(work string) {
	if len(h.failing) == 0 {
		return
	}
	maps.DeleteFunc(h.failing, func(other, category string) bool {
		return other == work || strings.HasPrefix(category, errclass.Unreachable) // the database answered
	})
	if len(h.failing) == 0 {
		h.Err = nil
		h.log.Info("database reachable", "after", time.Since(h.since).Round(time.Millisecond))
	}
}

// Forget clears all errors. After lanes have moved, the work that failed may belong to
// another relay, and no success here would clear its error. A problem that persists is
// logged again.
func (h *health) Forget() { h.failing, h.Err = nil, nil }

// NoteVacancy records whether some lanes cannot be claimed.
func (h *health) NoteVacancy(err error) {
	if err == nil {
		h.Vacancy.Store(nil)
	} else if h.Vacancy.Swap(new(errclass.CauseOf(err))) == nil {
		h.log.Error("lanes missing: their events are not delivered", "error", errclass.SafeError(err), errclass.HintAttr(errclass.HintOf(err)))
	}
}

// NoteHistory records whether a settle could write the history of delivered events.
func (h *health) NoteHistory(err error) {
	if err != nil && !h.historyFails {
		h.log.Error("history not written: delivered events are removed without being kept", "error", errclass.SafeError(err), errclass.HintAttr(errclass.HintOf(err)))
	}
	h.historyFails = err != nil
}

// LogPostponed follows each announcement of dead letters that the store could not write.
func (h *health) LogPostponed(events int) {
	if events > 0 {
		h.log.Warn("dead letters not written yet: their table is locked", "events", events,
			errclass.HintAttr("the events stay in the outbox, and are tried again until the lock ends"))
	}
}

// NoteFindings records the findings of housekeeping.
func (h *health) NoteFindings(findings []driver.Finding) {
	before := h.Findings.Swap(&findings)
	for _, f := range findings {
		if before == nil || !slices.Contains(*before, f) {
			h.log.Warn("housekeeping finding", "problem", f.Problem, errclass.HintAttr(f.Hint))
		}
	}
}

// NoteSchemas records the problems of the schemas of a [MultiSchema].
func (h *health) NoteSchemas(troubles []driver.SchemaTrouble) {
	if slices.Equal(troubles, h.Schemas) {
		return
	}
	before := map[string]driver.SchemaTrouble{}
	for _, t := range h.Schemas {
		before[t.Schema] = t
	}
	for _, t := range troubles {
		if before[t.Schema] != t {
			h.log.Warn("schema in trouble", "schema", t.Schema, "served", t.Served, "problem", t.Problem, errclass.HintAttr(t.Hint))
		}
		delete(before, t.Schema)
	}
	for schema := range before {
		h.log.Info("schema no longer in trouble", "schema", schema)
	}
	h.Schemas = troubles
}
