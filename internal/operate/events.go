package operate

import (
	"context"
	"database/sql"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// State says where an event is.
type State string

// The states. A search for pending events finds the held ones too, as status counts them.
const (
	Pending   State = "pending"
	Held      State = "held"
	Scheduled State = "scheduled"
	Delivered State = "delivered"
	Dead      State = "dead"
)

// Event is what is known of an event but its payload and headers.
type Event struct {
	// Row is the id of its row, Identity the event's id on the wire.
	Row        string `json:"id"`
	Identity   string `json:"event_id"`
	Generation int    `json:"generation"`
	Topic      string `json:"topic"`
	// Key is in plain text; who shows it decides whether to hash it.
	Key   string     `json:"key"`
	Type  string     `json:"type,omitempty"`
	State State      `json:"state"`
	Held  relay.Held `json:"held,omitempty"`
	// At is when it was delivered, when it died, or else when it was queued.
	At      time.Time `json:"at,omitzero"`
	Created time.Time `json:"created_at,omitzero"`
	// Due is when a scheduled event falls due or a held one is tried again.
	Due        time.Time `json:"due_at,omitzero"`
	Attempts   int       `json:"attempts"`
	Cause      string    `json:"cause,omitempty"`
	CauseClass string    `json:"cause_class,omitempty"`
	Bytes      int64     `json:"payload_bytes"`
	// Omitted says that payload and headers were erased, or not kept (history: head).
	Omitted bool `json:"payload_omitted,omitempty"`

	Ref Ref `json:"-"`
	// Place orders the events of a key; those of one place are ordered by id.
	Place int64 `json:"-"`
}

// Failed reports whether the event is held for a failure of its own.
func (e Event) Failed() bool { return e.Held == relay.HeldRetry || e.Held == relay.HeldBlocked }

// Ref names a row as it was found. It is what frozen sets and cursors are made of.
type Ref struct {
	State      State       `json:"s"`
	ID         relay.RowID `json:"i"`
	EventID    outbox.ID   `json:"e"`
	Generation int         `json:"g,omitempty"`
	// At and Created are the event's, in microseconds since 1970.
	At      int64 `json:"a"`
	Created int64 `json:"c,omitempty"`
	// Slot is the part of PostgreSQL's history.
	Slot int `json:"p,omitempty"`
	// Spelled is the ID as it stands in an adopted table.
	Spelled string `json:"r,omitempty"`
	Bytes   int64  `json:"b,omitempty"`
}

func (r Ref) encode() string {
	text, _ := json.Marshal(r) // it has numbers and texts alone
	return string(text)
}

// Content is what an event carries. A nil Payload is a tombstone, unless it was omitted.
type Content struct {
	ContentType string          `json:"content_type"`
	Headers     json.RawMessage `json:"headers"`
	Payload     []byte          `json:"payload_base64"`
}

// pageRows is how many rows one query reads, and the most that a caller may ask for.
const pageRows = 5000

func checkLimit(limit int) error {
	if limit < 1 || limit > pageRows {
		return Refuse("longer lists are read page by page", "limit %d is not between 1 and %d", limit, pageRows)
	}
	return nil
}

// Events returns up to limit events, and a cursor for the next call, which is "" at the
// start and at the end. A page is found by its key, so events that leave meanwhile
// make it neither skip nor repeat one.
func (o Outbox) Events(ctx context.Context, state State, f Filter, cursor string, limit int) (events []Event, next string, err error) {
	s, err := listSearch(state, f, cursor, limit)
	if err != nil {
		return nil, "", err
	}
	err = o.walk(ctx, s, func(e Event) bool {
		if len(events) == limit {
			next = events[limit-1].Ref.cursor()
			return false
		}
		events = append(events, e)
		return true
	})
	return events, next, err
}

// listSearch checks the arguments of a list and returns the search for its first page.
func listSearch(state State, f Filter, cursor string, limit int) (Search, error) {
	s := Search{State: state, Filter: f, Limit: limit + 1}
	if !slices.Contains([]State{Pending, Held, Scheduled, Delivered, Dead}, state) {
		return s, Refuse("there are pending, held, scheduled, delivered and dead", "no state is called %q", state)
	}
	if err := errors.Join(f.validate(), checkLimit(limit)); err != nil {
		return s, err
	}
	if cursor != "" {
		s.After = new(Ref)
		text, err := base64.RawURLEncoding.DecodeString(cursor)
		if err != nil || json.Unmarshal(text, s.After) != nil || !state.includes(s.After.State) {
			return s, Refuse("pass what the page before printed", "not a cursor of %s events", state)
		}
	}
	return s, nil
}

func (r Ref) cursor() string { return base64.RawURLEncoding.EncodeToString([]byte(r.encode())) }

func (s State) includes(other State) bool { return s == other || s == Pending && other == Held }

// walk calls visit for each selected event until it returns false. Each page is a query
// of its own: a snapshot that is held open would slow every relay.
func (o Outbox) walk(ctx context.Context, s Search, visit func(Event) bool) (err error) {
	if s.Now, err = o.Now(ctx); err != nil {
		return err
	}
	for {
		page, err := o.page(ctx, s)
		if err != nil {
			return fmt.Errorf("%s events: %w", s.State, err)
		}
		for _, e := range page {
			if s.State.includes(e.State) && s.selects(e) && !visit(e) {
				return nil
			}
		}
		if len(page) < s.Limit {
			return nil
		}
		s.After, s.Limit = &page[len(page)-1].Ref, min(2*s.Limit, pageRows)
	}
}

// Content reads the payload and headers of a listed event, which nothing else here
// returns. It is nil if they were omitted or the event has moved on.
func (o Outbox) Content(ctx context.Context, e Event) (*Content, error) {
	c, err := o.table().Content(ctx, e.Ref)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return nil, nil //nolint:nilnil // a list goes on without it
	case err != nil:
		return nil, fmt.Errorf("content of event %s: %w", e.Identity, err)
	}
	return &c, nil
}
