package tail

import (
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/store/adopted"
)

const (
	pageRows = 2000
	// queryTimeout ends a query on a connection that has gone silent.
	queryTimeout = 2 * time.Minute
)

// SentColumn returns the column in which an adopted table has the time of delivery. It
// returns "" if sent rows are deleted, because Postrider's own history then has copies of
// them. For a table that records no such time, the error is an [operate.Refusal].
func SentColumn(m adopted.Mapping, table string) (string, error) {
	const instead = `"postrider events --state delivered" lists its delivered rows`
	switch {
	case m.Sent.As == adopted.SentDelete, m.Sent.As == "" && m.Sent.Column == "" && m.Status.Column == "":
		return "", nil
	case m.Sent.As == adopted.SentCursor:
		return "", operate.Refuse(instead, "cannot follow table %q: a read-only mapping does not record when a row was sent", table)
	case m.Sent.As == adopted.SentTime || m.Sent.As == adopted.SentEpoch, m.Sent.As == "" && m.Sent.Column != "":
		return m.Sent.Column, nil
	case m.SentAt != "":
		return m.SentAt, nil
	}
	return "", operate.Refuse("map a timestamp column as columns.sent_at; "+instead, "cannot follow table %q: it does not record when a row was sent", table)
}

// Marked is the history of an adopted table whose rows are marked with the time of delivery.
type Marked struct {
	Outbox operate.Outbox
	// Filter selects the deliveries. Its Since and Until are not used.
	Filter operate.Filter
}

// Now implements [History].
func (h Marked) Now(ctx context.Context) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return h.Outbox.Now(ctx)
}

// Read implements [History]. A dropped event is no delivery.
func (h Marked) Read(ctx context.Context, since, until time.Time, cursor string) ([]operate.Event, string, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	h.Filter.Since, h.Filter.Until = since, until
	events, next, err := h.Outbox.Events(ctx, operate.Delivered, h.Filter, cursor, pageRows)
	return slices.DeleteFunc(events, func(e operate.Event) bool { return e.State == operate.Dropped }), next, err
}

// Own is Postrider's own history table, whose primary key orders it by the time of delivery.
type Own struct{ Marked }

// Tallies implements [Tallier]. It ignores the filter, so that it needs only the primary key.
func (h Own) Tallies(ctx context.Context, since time.Time) ([]Tally, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return h.Outbox.Backend.History().Tallies(ctx, since)
}
