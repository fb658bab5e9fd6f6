package mongoconn

import (
	"context"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/db/mongodb/mongoapp"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/mongooutbox"
	"github.com/postrider/postrider/outbox"
)

// Writer implements [dbapi.Conn] with the library that applications use. The writer keeps the
// client that is current now.
func (c *Conn) Writer(maxPayload int) (dbapi.Writer, error) {
	db, err := c.db(context.Background())
	if err != nil {
		return nil, err
	}
	events, err := newEventWriter(db, maxPayload)
	return writer{db.Client(), events}, err
}

func newEventWriter(db *mongobase.DB, maxPayload int) (*mongooutbox.Writer, error) {
	return mongooutbox.NewWriter(db.Database, outbox.Config{Names: outbox.Names{Table: db.Outbox.Name()}, MaxPayload: maxPayload})
}

type writer struct {
	client *mongo.Client
	events *mongooutbox.Writer
}

func (w writer) Write(ctx context.Context, events ...outbox.Event) (dbapi.Tx, error) {
	return w.WriteParts(ctx, dbapi.OnePart(events))
}

func (w writer) WriteParts(ctx context.Context, parts dbapi.Parts) (dbapi.Tx, error) {
	tx := &transaction{writer: w, parts: parts}
	if err := repeat(ctx, tx.begin, isTransient); err != nil {
		return nil, err
	}
	return tx, nil
}

const (
	// repeatFor is long enough for an election.
	repeatFor   = 15 * time.Second
	repeatPause = 50 * time.Millisecond
	// endTime bounds a commit, which would wait without end while a majority of the members is down.
	endTime = time.Minute
)

func isTransient(err error) bool { return mongoapp.HasLabel(err, mongoapp.Transient) }

// isUndecided reports a commit that may have succeeded. Only the server can rule that out: the
// driver also calls it transient if it gets no connection for a second attempt.
func isUndecided(err error) bool {
	return mongoapp.HasLabel(err, mongoapp.UnknownCommit) || isTransient(err) && mongobase.Code(err) == 0
}

// repeat calls f again while again accepts its error, as the driver's WithTransaction would.
func repeat(ctx context.Context, f func(context.Context) error, again func(error) bool) error {
	for end := time.Now().Add(repeatFor); ; {
		err := f(ctx)
		if !again(err) || time.Now().After(end) {
			return err
		}
		if !xtime.Sleep(ctx, repeatPause) {
			return err
		}
	}
}

// transaction implements [dbapi.Tx].
type transaction struct {
	writer  writer
	parts   dbapi.Parts
	session *mongo.Session // nil unless a transaction is open
}

// begin inserts the events in a new transaction.
func (t *transaction) begin(ctx context.Context) (err error) {
	if t.session, err = mongoapp.Begin(t.writer.client); err != nil {
		return err
	}
	ctx = mongo.NewSessionContext(ctx, t.session)
	err = t.parts.Each(func(events []outbox.Event) error { return t.writer.events.Write(ctx, events...) })
	if err != nil {
		t.end()
	}
	return err
}

// end aborts the transaction unless it has committed.
func (t *transaction) end() {
	if t.session == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), repeatFor)
	defer cancel()
	t.session.EndSession(ctx)
	t.session = nil
}

// Commit writes the events again only if the server says that their transaction has not committed.
func (t *transaction) Commit() error {
	ctx, cancel := context.WithTimeout(context.Background(), endTime)
	defer cancel()
	if t.session == nil {
		return outbox.ErrNoTransaction
	}
	return repeat(ctx, func(ctx context.Context) error {
		if t.session == nil {
			if err := t.begin(ctx); err != nil {
				return err
			}
		}
		defer t.end()
		return repeat(ctx, t.session.CommitTransaction, isUndecided)
	}, func(err error) bool { return isTransient(err) && !isUndecided(err) })
}

// Rollback cannot fail, because the server ends a transaction that it no longer hears of.
func (t *transaction) Rollback() error {
	t.end()
	return nil
}
