package branches

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/adapter"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/engine/storeconn"
)

// recordExpiry removes the records of silent topics, in an outbox that has more than fewRecords.
//
// Each relay renews the time of the records whose topics it reads. A record expires when no relay
// has done so for recordLife beyond the history's retention, because a replay needs it until then.
// It stays while the store reports any event or dead letter of its topic. The newest fewRecords always stay.
//
// A short run renews nothing. So before its first removal, a relay
// renews the records of the topics in the history. If it cannot read all of it, it waits for the retention.
//
// A mistaken removal costs delivery only time: the store refuses it while copies wait, and a relay
// writes the record again before its next split.
type recordExpiry struct {
	*env.Env
	store      *adapter.Store
	registry   *Registry
	connection *storeconn.Connection

	used    map[string]bool // the topics with branches that were read since the last round
	next    time.Time
	running bool
	// trusted is when the times of the records cover the history. It is zero until that has been read.
	trusted time.Time
}

const (
	recordLife = 7 * 24 * time.Hour
	// renewAfter is the age from which a record in use is renewed.
	renewAfter = 24 * time.Hour
	// A round follows firstExpiry after a start or an unfinished round, and otherwise expiryEvery.
	firstExpiry = time.Minute
	expiryEvery = time.Hour
	// historyWithin bounds the read of the history.
	historyWithin = eventloop.MaintenanceTimeout / 3
)

func (e *recordExpiry) reset() {
	e.used, e.next, e.running = map[string]bool{}, time.Now().Add(firstExpiry), false
	e.trusted = time.Time{}
}

// NoteUsed is told of the topic of each row that the relay will send.
func (r *Registry) NoteUsed(t *destinations.Topic) {
	if r.many && (t.Branch != "" || t.Route.Record != "") {
		r.expiry.used[t.Base] = true
	}
}

// StepExpiry renews and removes records, if that is due.
func (r *Registry) StepExpiry(now time.Time) { r.expiry.step(now) }

func (e *recordExpiry) step(now time.Time) {
	if !e.registry.many || e.running {
		return
	}
	if !e.registry.mayWrite(now) || !e.Loop.Reached(e.next, now) {
		return
	}
	round := expiryRound{e.store, e.used, e.connection.Now(), e.registry.lease.OwnsLane(0), e.trusted}
	e.used, e.running = map[string]bool{}, true
	e.Loop.Query(eventloop.MaintenanceTimeout, func(ctx context.Context) func() {
		more, err := round.run(ctx)
		return func() {
			e.running, e.next, e.trusted = false, time.Now().Add(expiryEvery), round.trusted
			e.registry.listAgain()
			if err != nil {
				e.Log.Warn("old records of branches were not removed", "error", errclass.SafeError(err))
			}
			if more || err != nil {
				maps.Copy(e.used, round.used)
			}
			if more {
				e.next = time.Now().Add(firstExpiry)
			}
		}
	})
}

// expiryRound runs outside the loop.
type expiryRound struct {
	store   *adapter.Store
	used    map[string]bool
	now     time.Time // by the database's clock
	removes bool      // this relay does the housekeeping
	trusted time.Time
}

// run reports whether it has left work for lack of time.
func (r *expiryRound) run(ctx context.Context) (more bool, _ error) {
	due, err := r.due(ctx)
	deadline, _ := ctx.Deadline() // a query always has one
	half := time.Until(deadline) / 2
	for some := range slices.Chunk(due, recordsPerCall) {
		if err != nil || time.Until(deadline) < half {
			return err == nil, err
		}
		wanted := make(map[string]storeapi.Record, len(some))
		for _, c := range some {
			wanted[c.Name] = storeapi.Record{}
			if r.used[c.Name] {
				wanted[c.Name] = c.Record()
			}
		}
		_, err = r.store.Splitter.SetBranches(ctx, wanted)
	}
	return false, err
}

// due returns the records to renew or to remove.
func (r *expiryRound) due(ctx context.Context) ([]storeapi.Control, error) {
	all, err := r.store.RecordLister.Records(ctx, nil)
	slices.SortFunc(all, func(a, b storeapi.Control) int { return b.Since.Compare(a.Since) })
	hasExpired := len(all) > fewRecords && r.mayRemove(all[len(all)-1])
	if err == nil && r.trusted.IsZero() && hasExpired {
		r.readHistory(ctx)
	}
	var renewed, expired []storeapi.Control
	for i, c := range all {
		switch {
		case r.used[c.Name] && r.now.Sub(c.Since) > renewAfter:
			renewed = append(renewed, c)
		case i >= fewRecords && r.mayRemove(c):
			expired = append(expired, c)
		}
	}
	if err != nil || len(expired) == 0 {
		return renewed, err
	}
	report, err := r.store.Report(ctx)
	needed := map[string]bool{}
	for _, t := range report.Topics {
		topic, _ := naming.CutBranch(t.Topic)
		needed[topic] = true
	}
	return append(renewed, slices.DeleteFunc(expired, func(c storeapi.Control) bool { return needed[c.Name] })...), err
}

func (r *expiryRound) mayRemove(record storeapi.Control) bool {
	return r.removes && !r.now.Before(r.trusted) && r.now.Sub(record.Since)-recordLife > r.store.RecordLister.Retention()
}

// readHistory counts the topics of the delivered copies as used. It loads no payload.
func (r *expiryRound) readHistory(ctx context.Context) {
	r.trusted = r.now
	since := r.now.Add(eventloop.MaintenanceTimeout - r.store.RecordLister.Retention()) // older events may leave during the read
	if since.After(r.now) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, historyWithin)
	defer cancel()
	note := func(stored string) bool {
		if topic, branch := naming.CutBranch(stored); branch != "" {
			r.used[topic] = true
		}
		return false
	}
	missing, err := r.store.Archive().Recall(ctx, storeapi.RecallQuery{Since: since, Until: r.now, Topic: note}, func(storeapi.Row) error { return nil })
	if err != nil || missing != "" {
		r.trusted = r.now.Add(r.store.RecordLister.Retention())
	}
}
