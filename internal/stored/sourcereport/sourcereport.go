// Package sourcereport adds to a relay's self-report what "postrider consume" knows of
// its source. The relay knows no source, so its context carries the check to the store.
package sourcereport

import (
	"context"
	"slices"

	"github.com/postrider/postrider/internal/stored/selfreport"
)

// broker marks the outage of a source.
const broker = "(source)"

// RemovedHint is the remedy for messages that the broker has removed before they were read.
const RemovedHint = "Replay them from the producer, and raise the broker's retention."

// State is what a consumer reports.
type State struct {
	// Err is why it takes no messages.
	Err error
	// Backlog and Removed are as in [selfreport.Report].
	Backlog, Removed int64
	// Full says that it has stopped reading because its table is full.
	Full bool
}

type checkKey struct{}

// With returns a context whose lease renewals report the result of check.
func With(ctx context.Context, check func() State) context.Context {
	return context.WithValue(ctx, checkKey{}, check)
}

// Attach adds the source's state, if there is one, to the lines of a renewal.
func Attach(ctx context.Context, lines []string) []string {
	check, ok := ctx.Value(checkKey{}).(func() State)
	if !ok {
		return lines
	}
	s := check()
	if s.Err == nil && s.Backlog == 0 && s.Removed == 0 && !s.Full {
		return lines
	}
	rest, encoded := selfreport.Detach(lines)
	r := selfreport.Decode(encoded)
	if r.SourceBacklog, r.SourceRemoved, r.IntakeFull = s.Backlog, s.Removed, s.Full; s.Err != nil {
		r.Outages = slices.Insert(r.Outages, 0, selfreport.Outage{Broker: broker, Cause: s.Err.Error()})
	}
	return r.Attach(slices.Clip(rest))
}

// Cut returns a report without the source's error, and that error or "".
func Cut(r selfreport.Report) (rest selfreport.Report, cause string) {
	if len(r.Outages) > 0 && r.Outages[0].Broker == broker {
		cause, r.Outages = r.Outages[0].Cause, r.Outages[1:]
	}
	return r, cause
}
