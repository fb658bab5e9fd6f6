package inspect

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/operate/doctor"
)

// lockedRows returns a concern for each topic and session for whose locks a live relay waits.
func lockedRows(relays []Relay) (all []Concern) {
	for _, r := range relays {
		for _, lock := range r.report.Locks {
			cause, hint := selfreport.ExplainLock(lock.Holder)
			topic, branch := naming.CutBranch(lock.Topic)
			obstacle := "A lock"
			if lock.Holder == selfreport.FullDisk {
				obstacle = capital(lock.Holder)
			}
			c := Concern{
				Kind: "stuck", Text: obstacle + " holds up " + counted(int64(lock.Keys), "key", "keys") + " of " + describeStored(lock.Topic),
				Cause: cause, Hint: capital(hint) + ".", State: "pending", Topic: topic, Branch: branch, Shared: true,
			}
			if lock.Topic == "" {
				c.Text, c.State = "A lock holds up scheduled events", "scheduled"
			}
			if !r.expired {
				all = merge(all, r.about(c)...)
			}
		}
	}
	return all
}

// CheckLocks is the doctor's check for locked rows. Only the relays know which locks are in their way.
// Under the name "rows", it also reports the keys whose events wait for disk space.
func (o Outbox) CheckLocks(ctx context.Context) (found doctor.Findings, _ error) {
	o.Lease = cmp.Or(o.Lease, time.Second) // each relay's own lease counts if it is longer
	relays, _, err := o.Relays(ctx)
	for _, c := range lockedRows(relays) {
		found = append(found, doctor.Finding{Severity: doctor.Action, Problem: strings.ToLower(c.Text[:1]) + c.Text[1:] + ": " + c.Cause, Hint: c.Hint})
	}
	return found, err
}
