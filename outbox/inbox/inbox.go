// Package inbox applies each event exactly once. The consumer's change commits in one
// transaction with a row that holds the event's id. A duplicate finds that row and is
// skipped.
//
// The package does not talk to a broker. Acknowledge each message yourself, and only after
// the commit.
package inbox

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"github.com/postrider/postrider/outbox"
)

// Config configures an Inbox. The zero value works.
type Config struct {
	// Names are those of the tables; Schema and Inbox are used. Default
	// "public"."inbox" in PostgreSQL, "main"."inbox" in SQLite and `inbox` in
	// MySQL.
	Names outbox.Names
	// Versions says what is done with Message.SubjectVersion. Needed only where
	// messages of one key may come out of order. Default VersionsIgnored.
	Versions Versions
}

// Message is what a consumer received.
type Message struct {
	// ID is the identity on the wire: the CloudEvents id. At most 1,024 bytes.
	ID string
	// Topic and Key are the event's. Only the check of versions needs them; in MySQL at
	// most 255 and 1,024 bytes.
	Topic, Key string
	// SubjectVersion is the CloudEvents extension subjectversion; 0 where there is
	// none. Only the check of versions needs it.
	SubjectVersion int64
}

// Inbox remembers which events a consumer has applied. It holds no connection,
// and is safe for concurrent use.
type Inbox struct {
	sql      statements
	versions Versions
	counts   struct{ applied, repeated, stale, gaps atomic.Int64 }
}

// New returns an Inbox for tables of the dialect. It does not touch the
// network; an error is one of the configuration.
func New(d outbox.Dialect, c Config) (*Inbox, error) {
	if err := c.Names.Validate(d); err != nil {
		return nil, err
	}
	if err := c.Versions.validate(); err != nil {
		return nil, err
	}
	s, err := statementsOf(d, c.Names.WithDefaults(d))
	if err != nil {
		return nil, err
	}
	return &Inbox{sql: s, versions: c.Versions}, nil
}

// Process applies m once for the consumer: it inserts the inbox row in tx, and
// calls fn if the row is new. It returns false without calling fn if the
// consumer has applied the event before, or a later version of its subject.
//
// fn makes the consumer's changes in the same transaction. On any error roll
// the transaction back, and the event is as if never received; otherwise
// commit, then acknowledge. The error of fn is returned as it is.
//
// Two deliveries of one event at the same time take turns in the database: the
// second waits for the first one's commit and is then a repeat, or applies the
// event if the first was rolled back. The database may refuse one of them instead,
// as a deadlock or, under REPEATABLE READ and SERIALIZABLE, a serialization failure
// (SQLSTATE 40001): roll back and try again.
func (i *Inbox) Process(ctx context.Context, tx outbox.Tx, consumer string, m Message, fn func(context.Context) error) (applied bool, err error) {
	if tx == nil {
		return false, ErrNoTransaction
	}
	if err := i.check(consumer, m); err != nil {
		return false, err
	}
	rows, err := i.sql.insert.exec(ctx, tx, consumer, m.ID)
	if err != nil {
		return false, fmt.Errorf("event %q of consumer %q: %w", m.ID, consumer, err)
	}
	if rows == 0 {
		i.counts.repeated.Add(1)
		return false, nil
	}
	if current, err := i.current(ctx, tx, consumer, m); err != nil || !current {
		return false, err
	}
	if err := i.Guard(ctx, tx, fn); err != nil {
		return false, err
	}
	i.counts.applied.Add(1)
	return true, nil
}

// Written is the consumer under which Once records its claims.
const Written = "written"

// Once reports true the first time that it is called with the id of an event and a name, unless that
// transaction is rolled back. A handler calls it before it writes a follow-up event, which is then not
// written again when the inbox has forgotten its cause.
func (i *Inbox) Once(ctx context.Context, tx outbox.Tx, cause, name string) (first bool, err error) {
	return i.Process(ctx, tx, Written, Message{ID: name + " " + cause}, func(context.Context) error { return nil })
}

// Counts are what became of the messages since New, whether or not their
// transactions committed.
type Counts struct {
	// Applied were given to a function, and it returned no error.
	Applied int64
	// Repeated had been applied before.
	Repeated int64
	// Stale were skipped because a later version of their subject had been applied.
	Stale int64
	// Gaps are versions that came before the one in front of them.
	Gaps int64
}

// Counts returns the outcomes so far, for metrics.
func (i *Inbox) Counts() Counts {
	return Counts{i.counts.applied.Load(), i.counts.repeated.Load(), i.counts.stale.Load(), i.counts.gaps.Load()}
}

const (
	// An index row of PostgreSQL holds about 2,700 bytes; the two parts of the
	// primary key must fit together. The longest identity is that of an adopted
	// table: its database, its quoted name and its id.
	maxConsumer = 255
	maxIdentity = 1_024
	// A subject's, in MySQL.
	maxTopic = 255
	maxKey   = 1_024
)

// Check returns a [*FieldError] for a consumer's name or an event's id that no inbox accepts.
// An [Inbox] calls it itself. It is exported for the inboxes of databases without SQL.
func Check(consumer string, ids ...string) error {
	if p := problem(consumer, maxConsumer); p != "" {
		return &FieldError{"consumer", p}
	}
	for _, id := range ids {
		// Without an identity every event would be the repeat of the first.
		if p := problem(id, maxIdentity); p != "" {
			return &FieldError{"id", p}
		}
	}
	return nil
}

func problem(s string, limit int) string {
	switch {
	case s == "":
		return "empty"
	case len(s) > limit:
		return fmt.Sprintf("%d bytes, at most %d are allowed", len(s), limit)
	case !utf8.ValidString(s):
		return "not UTF-8"
	case strings.IndexByte(s, 0) >= 0:
		return "contains NUL"
	}
	return ""
}
