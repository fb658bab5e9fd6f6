package vectors

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox/inbox"
)

type inboxRow struct{ Consumer, Identity Text }

// inboxUnderTest is the inbox of one kind of database.
type inboxUnderTest interface {
	empty(t *testing.T)
	// process calls Process in a transaction, and commits unless there is an error.
	process(t *testing.T, cfg inbox.Config, name string, m inbox.Message, fn func(context.Context) error) (applied bool, err error)
	// configure gives a consumer a handler that calls ran.
	configure(cfg *consumer.Config, ran func())
	inboxRows(t *testing.T) []inboxRow
}

func (db database) empty(t *testing.T) {
	db.exec(t, "DELETE FROM inbox; DELETE FROM inbox_version; DELETE FROM inbox_dead")
}

func (db database) process(t *testing.T, cfg inbox.Config, name string, m inbox.Message, fn func(context.Context) error) (applied bool, err error) {
	box, err := inbox.New(db.dialect, cfg)
	testutil.Must(t, err)
	err = db.transact(t, func(tx *sql.Tx) (err error) {
		applied, err = box.Process(t.Context(), tx, name, m, fn)
		return err
	})
	return applied, err
}

func (db database) configure(cfg *consumer.Config, ran func()) {
	cfg.Dialect, cfg.Handler = db.dialect, consumer.SQL(db.DB, func(context.Context, *sql.Tx, consumer.Event) error { ran(); return nil })
}

func (db database) inboxRows(t *testing.T) []inboxRow {
	return query(t, db, "SELECT consumer, identity FROM inbox", func(r *inboxRow) []any { return []any{&r.Consumer, &r.Identity} })
}

// requireInbox fails t unless the inbox has exactly these rows.
func requireInbox(t *testing.T, db inboxUnderTest, want ...inboxRow) {
	t.Helper()
	order := func(a, b inboxRow) int {
		return cmp.Or(cmp.Compare(a.Consumer, b.Consumer), cmp.Compare(a.Identity, b.Identity))
	}
	got := db.inboxRows(t)
	slices.SortFunc(got, order)
	if want = slices.SortedFunc(slices.Values(want), order); !slices.Equal(got, want) {
		t.Errorf("the inbox has %q, want %q", got, want)
	}
}

func TestInbox(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, db database) { testInbox(t, db) })
}

func testInbox(t *testing.T, db inboxUnderTest) {
	cases := Load[struct {
		Name       string
		Versions   inbox.Versions
		Deliveries []struct {
			Consumer, ID, Topic, Key Text
			SubjectVersion           int64 `json:"subject_version,string"`
			Applied                  bool
			Error                    refusal
		}
		Rows []inboxRow
	}](t, "inbox.json")
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			db.empty(t)
			for i, d := range c.Deliveries {
				m := inbox.Message{ID: string(d.ID), Topic: string(d.Topic), Key: string(d.Key), SubjectVersion: d.SubjectVersion}
				ran := false
				applied, err := db.process(t, inbox.Config{Versions: c.Versions}, string(d.Consumer), m, func(context.Context) error { ran = true; return nil })
				got := inboxRefusal(t, err)
				if got != d.Error || applied != d.Applied || ran != d.Applied {
					t.Errorf("delivery %d: applied %t, ran %t, error %+v, want %t, %+v", i, applied, ran, got, d.Applied, d.Error)
				}
			}
			requireInbox(t, db, c.Rows...)
		})
	}
}

func inboxRefusal(t *testing.T, err error) refusal {
	t.Helper()
	if invalid, ok := errors.AsType[*inbox.FieldError](err); ok {
		return refusal{Field: invalid.Field, Code: codeOf(invalid.Reason)}
	}
	if _, ok := errors.AsType[*inbox.GapError](err); ok {
		return refusal{Field: "subject_version", Code: "gap"}
	}
	testutil.Must(t, err)
	return refusal{}
}

func TestIdentities(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, db database) { testIdentities(t, db) })
}

func testIdentities(t *testing.T, db inboxUnderTest) {
	cases := Load[struct {
		Name         string
		IDsPerSource bool `json:"ids_per_source"`
		Message      Message
		Foreign      bool
		Identity     Text
	}](t, "identities.json")
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			db.empty(t)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			client := &oneMessage{pending: make(chan consumer.Delivery, 1), stop: stop}
			client.pending <- consumer.Delivery{Message: read(t, c.Message), Topic: string(c.Message.Topic), Receipt: client}
			var ran atomic.Bool
			cfg := consumer.Config{Name: "billing", Client: client, IDsPerSource: c.IDsPerSource}
			db.configure(&cfg, func() { ran.Store(true) })
			run, err := consumer.New(cfg)
			testutil.Must(t, err)
			testutil.Must(t, run.Run(ctx))
			if ran.Load() == c.Foreign {
				t.Errorf("the handler ran: %t", ran.Load())
			}
			requireInbox(t, db, inboxRow{"billing", c.Identity})
		})
	}
}

// oneMessage is a client that delivers one message, and stops its consumer at the answer.
type oneMessage struct {
	pending chan consumer.Delivery
	stop    func()
}

func (c *oneMessage) Receive(ctx context.Context, _ int) ([]consumer.Delivery, error) {
	select {
	case d := <-c.pending:
		return []consumer.Delivery{d}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *oneMessage) Ack(context.Context) error    { c.stop(); return nil }
func (c *oneMessage) Return(context.Context) error { c.stop(); return nil }
func (c *oneMessage) Close(context.Context) error  { return nil }
