package inspect

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/text/duration"
)

// CheckRelays is the doctor's check that repeats the relays' current errors. Doctor writes nothing, so
// only a relay can tell that writes fail. The errors include a history that cannot be written. A relay that
// has stopped reporting is only a note.
func (o Outbox) CheckRelays(ctx context.Context) (doctor.Findings, error) {
	o.Lease = cmp.Or(o.Lease, time.Second) // each relay's own lease counts if it is longer
	relays, _, err := o.Relays(ctx)
	return relayErrors(relays), err
}

func relayErrors(relays []Relay) (found doctor.Findings) {
	for _, r := range relays {
		add := func(severity doctor.Severity, problem, hint string) {
			found = append(found, doctor.Finding{Severity: severity, Problem: fmt.Sprintf("the relay on %s %s", r.name(), problem), Hint: cmp.Or(hint, "read its log")})
		}
		if r.expired { // its report is not current, and the next relay removes it
			add(doctor.Note, "has been silent for "+duration.Text(r.SilentSeconds), "it has stopped, or cannot write to the database, as on a full disk: read its log")
			continue
		}
		if r.report.Error != "" {
			add(doctor.Action, "gets errors from the database: "+r.report.Error, r.report.Hint)
		}
		for _, o := range r.unreached() {
			add(doctor.Action, fmt.Sprintf("has never reached %s: %s", r.receiver(o.Broker), o.Cause), o.Hint)
		}
		for _, remark := range r.report.Remarks {
			if remark.Urgent {
				add(doctor.Action, "reports: "+remark.Problem, remark.Hint)
			}
		}
	}
	return found
}
