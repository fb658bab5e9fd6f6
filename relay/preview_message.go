package relay

import (
	"context"
	"strings"

	"github.com/postrider/postrider/relay/internal/mask"
)

// Outcome is what a relay would do with an event.
type Outcome string

// The outcomes of a preview.
const (
	OutcomeSend    Outcome = "send"     // the message is handed to the broker, which may still reject it
	OutcomeRefused Outcome = "refused"  // the route cannot make a message of the event
	OutcomeNoRoute Outcome = "no_route" // no route takes the topic
	OutcomePaused  Outcome = "paused"   // the topic or the destination is paused
	OutcomeBehind  Outcome = "behind"   // an earlier event of the key is not sent
	OutcomeDrop    Outcome = "drop"     // the route or branch settles the event without sending it
)

// PreviewMessage is an event as its route would hand it to the broker. A hidden value reads
// "***", and a hidden key is replaced by its [HashKey], in the destination and headers too.
type PreviewMessage struct {
	Identity string  `json:"event_id"`
	Topic    string  `json:"topic"`
	Branch   string  `json:"branch,omitempty"`
	Key      string  `json:"key"`
	Type     string  `json:"type"`
	Outcome  Outcome `json:"outcome"`
	// Reason explains every outcome other than OutcomeSend.
	Reason string `json:"reason,omitempty"`
	// Broker and Format are those of the route, if there is one.
	Broker string `json:"broker,omitempty"`
	Format string `json:"format,omitempty"`

	// The remaining fields are empty if no message can be made.
	Destination string            `json:"destination,omitempty"`
	ContentType string            `json:"content_type,omitempty"`
	Headers     map[string]string `json:"headers,omitempty"`
	// Bytes is the size of the body. A tombstone has no body.
	Bytes     int  `json:"bytes"`
	Tombstone bool `json:"tombstone,omitempty"`
	// Payload is the body, with PreviewOptions.Content only.
	Payload []byte `json:"payload_base64,omitempty"`
}

// message decides what would become of a row.
func (v *previewer) message(ctx context.Context, t *topic, row *Row) PreviewMessage {
	m := PreviewMessage{Identity: row.identity(), Topic: t.base, Branch: t.branch, Key: v.safeKey(row.Key.Key), Type: row.Type, Outcome: OutcomeSend}
	if t.route == nil {
		m.Outcome, m.Reason = OutcomeNoRoute, "no route takes the topic, so all its events wait"
		if t.branch != "" {
			m.Reason = "no route has the branch, so all its events wait (hint: " + MissingBranch(t.base, t.branch).Hint + ")"
		}
		return m
	}
	screen := &screen{env: v.env, connection: v.publisher.connection}
	err := v.compose(ctx, &m, t, row)
	switch {
	case v.router.pauses.destination(v.router.destination(t, row)):
		m.Outcome, m.Reason = OutcomePaused, "the destination is paused, so all its events wait"
	case v.router.paused(t) && t.branch != "":
		m.Outcome, m.Reason = OutcomePaused, "the branch or its topic is paused, so all its events wait"
	case v.router.paused(t):
		m.Outcome, m.Reason = OutcomePaused, "the topic is paused, so all its events wait"
	case v.stopped[row.Key]:
		m.Outcome, m.Reason = OutcomeBehind, "it would wait behind an earlier event of its key"
	case row.Unholdable:
		m.Outcome, m.Reason = OutcomeRefused, "the event cannot be sent: "+row.Flaw+"; it would become a dead letter"
		return m
	case beyondLimits(row):
		m.Outcome, m.Reason = OutcomeRefused, causeOf(screen.problem(row))+"; the event would be held"
	case screen.expired(&item{row: *row, queue: &queue{topic: t}}):
		m.Outcome, m.Reason = OutcomeRefused, "the event has expired; it would become a dead letter"
		return m
	case err == nil:
		return m
	case !IsPermanent(err):
		m.Outcome, m.Reason = OutcomeRefused, safeError(err)+"; the relay would try again"
	case t.route.deadLetters(row.Key.Key):
		m.Outcome, m.Reason = OutcomeRefused, safeError(err)+"; the event would become a dead letter"
		return m
	default:
		m.Outcome, m.Reason = OutcomeRefused, safeError(err)+"; the event would be blocked until an operator acts"
	}
	v.stopped[row.Key] = row.Key.Key != ""
	return m
}

// compose fills in what the route makes of a row. The error is the event's failure.
func (v *previewer) compose(ctx context.Context, m *PreviewMessage, t *topic, row *Row) error {
	if !t.route.given.sends() {
		return sinkOutcome(m, t, row)
	}
	m.Broker, m.Format = t.route.Broker, t.route.Format
	e, err := v.event(ctx, t, row)
	if err == nil && !beyondLimits(row) {
		err = v.describe(m, t, row, e)
	}
	return err
}

// event makes what the broker would be given, as a publish batch of this one row does.
func (v *previewer) event(ctx context.Context, t *topic, row *Row) (Event, error) {
	it := &item{row: *row, queue: &queue{topic: t}}
	c := &batch{items: []*item{it}, outlet: &outlet{query: t.route.Resolve}}
	ctx, cancel := context.WithTimeout(ctx, v.cfg.PublishTimeout)
	defer cancel()
	if v.publisher.prepare(c); c.resolution != nil {
		c.resolution.ask(ctx)
	}
	return v.publisher.serializedEvent(ctx, c, it, &row)
}

// describe fills in what may be shown of the message e. Formats and destination templates
// copy keys and header values to other places. To hide every copy, it makes the message a
// second time, from a row in which they are hidden.
func (v *previewer) describe(m *PreviewMessage, t *topic, row *Row, e Event) error {
	rt, hidden := *t.route, *row
	rt.Headers, hidden.Key.Key = maskValues(rt.Headers), m.Key
	if !v.Content {
		hidden.Headers = maskValues(row.Headers)
	}
	shown, err := rt.event(v.db.Name, t, &hidden)
	if err != nil {
		return v.withhold(Permanent(err), t.route, row)
	}
	m.Destination, m.Headers = shown.Destination, shown.Headers
	if rt.escaper != nil {
		m.Destination = strings.ReplaceAll(m.Destination, rt.escaper.EscapeToken(mask.Placeholder), mask.Placeholder)
	}
	m.Destination = maskURL(m.Destination)
	m.ContentType, m.Bytes, m.Tombstone = e.ContentType, len(e.Payload), e.Payload == nil
	if v.Content {
		m.Payload = e.Payload
	}
	return nil
}

func maskValues(headers map[string]string) map[string]string {
	out := make(map[string]string, len(headers))
	for name := range headers {
		out[name] = mask.Placeholder
	}
	return out
}

// maskURL keeps only the scheme and the host of a destination that is a URL. The path or
// the query of a webhook is often its password.
func maskURL(destination string) string {
	scheme, rest, isURL := strings.Cut(destination, "://")
	if !isURL {
		return destination
	}
	if strings.Contains(rest, "@") {
		return scheme + "://" + mask.Placeholder
	}
	if end := strings.IndexAny(rest, "/?#"); end >= 0 {
		rest = rest[:end] + "/" + mask.Placeholder
	}
	return scheme + "://" + rest
}
