package mongoconn

import (
	"context"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/dbapi"
	"github.com/postrider/postrider/internal/mongo/mongoapp"
	"github.com/postrider/postrider/internal/mongo/mongobase"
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

// A write is repeated for this long, as an application's driver would do it during an election or
// a migration, and after this pause.
const (
	repeatFor   = 15 * time.Second
	repeatPause = 50 * time.Millisecond
)

func (w writer) Write(ctx context.Context, events ...outbox.Event) (dbapi.Tx, error) {
	for end := time.Now().Add(repeatFor); ; {
		session, err := mongoapp.Begin(w.client)
		if err != nil {
			return nil, err
		}
		if err = w.events.Write(mongo.NewSessionContext(ctx, session), events...); err == nil {
			return transaction{session}, nil
		}
		transaction{session}.Rollback() //nolint:errcheck // the first error says more
		if !mongoapp.HasLabel(err, mongoapp.Transient) || time.Now().After(end) {
			return nil, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(repeatPause):
		}
	}
}

// transaction implements [dbapi.Tx].
type transaction struct{ session *mongo.Session }

// endTime bounds a commit, which would wait without end while a majority of the members is down.
const endTime = time.Minute

func (t transaction) Commit() error   { return t.end(t.session.CommitTransaction) }
func (t transaction) Rollback() error { return t.end(t.session.AbortTransaction) }

func (t transaction) end(how func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), endTime)
	defer cancel()
	defer t.session.EndSession(ctx)
	return how(ctx)
}
