package modeltest

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/relay/memory"
)

// stallAfter is the default of admin.stall_after. With the wait bound in its place, the age of an
// overdue event alone would make the verdict, whatever the status knows about the cause.
const stallAfter = time.Minute

// verdictOn does what "postrider status" does with the default configuration.
func verdictOn(t *testing.T, db *memory.Store) inspect.Verdict {
	assessment := inspect.Assessment{LateAfter: stallAfter}
	assessment.AddStatus(statusOf(t, db))
	return assessment.Verdict()
}

func statusOf(t *testing.T, db *memory.Store) *inspect.Status {
	ctx, status := t.Context(), inspect.NewStatus("db")
	var err error
	if status.Report, err = db.Report(ctx); err == nil {
		status.Report = status.WithBranches()
		err = inspect.Outbox{Backend: statusBackend{db: db}, Lease: lease}.Complete(ctx, &status)
	}
	if err != nil {
		t.Error(err)
	}
	return &status
}

// saysHealthy reports whether the headline of a verdict names no problem.
func saysHealthy(v inspect.Verdict) bool {
	return !slices.ContainsFunc(v.Concerns, func(c inspect.Concern) bool { return c.Kind != "note" })
}

// statusBackend lets package inspect read a memory store. It has only what the status needs: any
// other method panics.
type statusBackend struct {
	operate.Backend
	db *memory.Store
}

func (statusBackend) Traits() operate.Traits         { return operate.Traits{} }
func (statusBackend) Writer() operate.Writer         { return nil }
func (statusBackend) Events() operate.EventReader    { return clockReader{} }
func (statusBackend) Journal() operate.JournalReader { return emptyJournal{} }
func (b statusBackend) Monitor() operate.Monitor     { return leaseMonitor{db: b.db} }

type clockReader struct{ operate.EventReader }

func (clockReader) Now(context.Context) (time.Time, error) { return time.Now(), nil }

// emptyJournal is that of an outbox without operators.
type emptyJournal struct{ operate.JournalReader }

func (emptyJournal) Stalled(context.Context, time.Time, int) ([]operate.Operation, error) {
	return nil, nil
}

type leaseMonitor struct {
	operate.Monitor
	db *memory.Store
}

func (m leaseMonitor) Leases(context.Context) (leases []operate.Lease, _ error) {
	for _, member := range m.db.Members() {
		leases = append(leases, operate.Lease{Member: member})
	}
	return leases, nil
}

func (m leaseMonitor) LaneOwners(context.Context) (map[int]string, error) {
	owners := map[int]string{}
	for _, lane := range storeapi.AllLanes.List() {
		owners[int(lane)] = ""
	}
	for _, member := range m.db.Members() {
		for _, lane := range member.Lanes.List() {
			owners[int(lane)] = member.Instance
		}
	}
	return owners, nil
}

func (m leaseMonitor) Controls(ctx context.Context) ([]storeapi.Control, error) {
	peek, err := m.db.Fetch(ctx, storeapi.FetchQuery{Peek: true, Rows: 1, Bytes: 1})
	return peek.Paused, err
}
