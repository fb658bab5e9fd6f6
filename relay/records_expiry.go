package relay

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"
)

// recordExpiry removes the records of silent topics, in an outbox that has more than fewRecords.
//
// Each relay renews the time of the records whose topics it reads. A record expires when no relay
// has done so for recordLife beyond the history's retention, because a replay needs it until then.
// It stays while the store reports any event or dead letter of its topic. The newest fewRecords always
// stay, and with them the version fence.
//
// A mistaken removal costs only time: the store refuses it while copies wait, and a relay of any
// release writes the record again before its next split.
type recordExpiry struct {
	*env
	records    *records
	connection *connection

	used    map[string]bool // the topics with branches that were read since the last round
	next    time.Time
	running bool
}

const (
	recordLife = 7 * 24 * time.Hour
	// renewAfter is the age from which a record in use is renewed.
	renewAfter = 24 * time.Hour
	// A round follows firstExpiry after a start or an unfinished round, and otherwise expiryEvery.
	firstExpiry = time.Minute
	expiryEvery = time.Hour
)

func (e *recordExpiry) reset() {
	e.used, e.next, e.running = map[string]bool{}, time.Now().Add(firstExpiry), false
}

// meet is told of the topic of each row that a read has brought.
func (e *recordExpiry) meet(t *topic) {
	if e.records.many && (t.branch != "" || t.route.record != "") {
		e.used[t.base] = true
	}
}

func (e *recordExpiry) step(now time.Time) {
	if !e.records.many || e.running || !e.records.mayWrite(now) || !e.loop.reached(e.next, now) {
		return
	}
	round := expiryRound{e.env, e.used, e.connection.now(), e.records.membership.ownsLane(0)}
	e.used, e.running = map[string]bool{}, true
	e.loop.query(maintenanceTimeout, func(ctx context.Context) func() {
		more, err := round.run(ctx)
		return func() {
			e.running, e.next = false, time.Now().Add(expiryEvery)
			e.records.listAgain()
			if err != nil {
				e.log.Warn("old records of branches were not removed", "error", safeError(err))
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
	*env
	used    map[string]bool
	now     time.Time // by the database's clock
	removes bool      // this relay does the housekeeping
}

// run reports whether it has left work for lack of time.
func (r expiryRound) run(ctx context.Context) (more bool, _ error) {
	due, err := r.due(ctx)
	deadline, _ := ctx.Deadline() // a query always has one
	half := time.Until(deadline) / 2
	for some := range slices.Chunk(due, recordsPerCall) {
		if err != nil || time.Until(deadline) < half {
			return err == nil, err
		}
		wanted := make(map[string][]string, len(some))
		for _, c := range some {
			wanted[c.Name] = nil
			if r.used[c.Name] {
				wanted[c.Name] = strings.Split(c.Reason, ",")
			}
		}
		_, err = r.bulk.SetBranches(ctx, wanted)
	}
	return false, err
}

// due returns the records to renew or to remove.
func (r expiryRound) due(ctx context.Context) ([]Control, error) {
	all, err := r.bulk.Records(ctx, nil)
	slices.SortFunc(all, func(a, b Control) int { return b.Since.Compare(a.Since) })
	var renewed, expired []Control
	for i, c := range all {
		switch age := r.now.Sub(c.Since); {
		case r.used[c.Name] && age > renewAfter:
			renewed = append(renewed, c)
		case r.removes && i >= fewRecords && age-recordLife > r.bulk.Retention:
			expired = append(expired, c)
		}
	}
	reporter, ok := r.db.Store.(Reporter)
	if err != nil || !ok || len(expired) == 0 {
		return renewed, err
	}
	report, err := reporter.Report(ctx)
	needed := map[string]bool{}
	for _, t := range report.Topics {
		topic, _ := CutBranch(t.Topic)
		needed[topic] = true
	}
	return append(renewed, slices.DeleteFunc(expired, func(c Control) bool { return needed[c.Name] })...), err
}
