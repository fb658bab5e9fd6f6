package nats

import (
	"context"
	"encoding/json"
	"slices"

	natsgo "github.com/nats-io/nats.go"
)

// traceStep is one thing that a server would do with a message.
type traceStep struct {
	Type  string `json:"type"`
	Kind  int    `json:"kind"` // of the connection, 0 for a client
	Error string `json:"error"`
}

// Some types of a step.
const ingress, mapping, egress = "in", "sm", "eg"

func (s traceStep) mayLeadToStream() bool {
	return s.Kind != 0 || s.Error != "" || !slices.Contains([]string{ingress, mapping, egress}, s.Type)
}

// reachesNoStream reports whether it is certain that no mapping, import or other server leads a
// subject to a stream. Doctor can tell that only with nats-server 2.11, and with the permission to
// publish on "_INBOX.>".
func (l *link) reachesNoStream(ctx context.Context, subject string) bool {
	steps, known := l.trace(ctx, subject)
	return known && !slices.ContainsFunc(steps, traceStep.mayLeadToStream)
}

// isMapped reports whether it is certain that the server gives a message another subject.
func (l *link) isMapped(ctx context.Context, subject string) bool {
	steps, _ := l.trace(ctx, subject)
	return slices.ContainsFunc(steps, func(s traceStep) bool { return s.Type == mapping })
}

// trace has the server trace a message without delivering it, which needs the permission to publish on
// the inbox. A server before 2.11 would deliver the message.
func (l *link) trace(ctx context.Context, subject string) (steps []traceStep, known bool) {
	if !atLeast(l.nc.ConnectedServerVersion(), 2, 11, 0) {
		return nil, false
	}
	reports, err := l.nc.SubscribeSync(l.nc.NewInbox())
	if err != nil {
		return nil, false
	}
	defer reports.Unsubscribe() //nolint:errcheck // it fails only if the connection has ended
	var trace struct {
		Events []traceStep `json:"events"`
	}
	err = l.requests.run(ctx, func(ctx context.Context, announce func(string)) error {
		announce(reports.Subject)
		header := natsgo.Header{"Nats-Trace-Dest": {reports.Subject}, "Nats-Trace-Only": {"true"}}
		if err := l.nc.PublishMsg(&natsgo.Msg{Subject: subject, Header: header}); err != nil {
			return err
		}
		report, err := reports.NextMsgWithContext(ctx)
		if err != nil {
			return err
		}
		return json.Unmarshal(report.Data, &trace)
	})
	return trace.Events, err == nil
}
