package mongoconn

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongoapp"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/outbox"
)

// scratch implements [dbapi.Scratch], and Burdener and Application of package bench.
type scratch struct{ conn *Conn }

func hasDocuments(ctx context.Context, c *mongo.Collection) (bool, error) {
	n, err := c.CountDocuments(ctx, bson.M{}, options.Count().SetLimit(1))
	return n > 0, err
}

func (s scratch) Pending(ctx context.Context) (pending bool, err error) {
	err = s.conn.use(ctx, "look for pending events", func(db *mongobase.DB) (err error) {
		pending, err = hasDocuments(ctx, db.Outbox)
		return err
	})
	return pending, err
}

func (s scratch) Empty(ctx context.Context) error {
	return s.conn.use(ctx, "empty the collections", func(db *mongobase.DB) error { return recreate(ctx, db, db.Outbox, db.Delivered, db.Dead) })
}

func (s scratch) TruncateOutbox(ctx context.Context) error {
	return s.conn.use(ctx, "empty the outbox", func(db *mongobase.DB) error { return recreate(ctx, db, db.Outbox) })
}

// recreate drops collections and migrates again. Deleting their documents would take far longer,
// and would slow the queries of the next measurement.
func recreate(ctx context.Context, db *mongobase.DB, collections ...*mongo.Collection) error {
	for _, c := range collections {
		if err := c.Drop(ctx); err != nil {
			return err
		}
	}
	_, err := db.Up(ctx)
	return err
}

func (s scratch) Hold(ctx context.Context, state storeapi.Held) error {
	return s.conn.use(ctx, "hold the events", func(db *mongobase.DB) error {
		_, err := db.Outbox.UpdateMany(ctx, bson.M{"held": nil}, bson.M{"$set": bson.M{"held": state}})
		return err
	})
}

func (s scratch) CountHeld(ctx context.Context) (held int, err error) {
	err = s.conn.use(ctx, "count the held events", func(db *mongobase.DB) error {
		n, err := db.Outbox.CountDocuments(ctx, mongobase.Held())
		held = int(n)
		return err
	})
	return held, err
}

// OpenSnapshot begins a transaction, which takes its snapshot at its first read.
func (s scratch) OpenSnapshot(ctx context.Context) (end func() error, err error) {
	db, err := s.conn.db(ctx)
	if err != nil {
		return nil, err
	}
	session, err := mongoapp.Begin(db.Client())
	if err != nil {
		return nil, err
	}
	read := func() error {
		_, err := db.Format(mongo.NewSessionContext(ctx, session))
		return err
	}
	if err := read(); err != nil {
		session.EndSession(ctx)
		return nil, err
	}
	return func() error {
		defer session.EndSession(context.WithoutCancel(ctx))
		if err := read(); err != nil && ctx.Err() == nil {
			return errclass.Hint(fmt.Errorf("the old snapshot did not last until the end of the drain: %w", err),
				"the server ends a transaction after transactionLifetimeLimitSeconds: use fewer --events")
		}
		return nil
	}, nil
}

// Workload creates the application's collections beside the outbox.
func (s scratch) Workload(ctx context.Context, business bool, topic string, payload []byte) (load dbapi.Workload, err error) {
	err = s.conn.use(ctx, "create the application's collections", func(db *mongobase.DB) error {
		app := application{
			db: db, topic: topic, payload: payload,
			accounts: db.Collection(db.Outbox.Name() + "_account"), orders: db.Collection(db.Outbox.Name() + "_order"),
		}
		load.Drop = func() { _ = app.drop(context.WithoutCancel(ctx)) } // a leftover is replaced by the next run
		load.Plain, load.WithEvent = app.insertInto(app.orders), app.insertInto(db.Outbox)
		if business {
			events, err := newEventWriter(db, max(len(payload), 1))
			if err != nil {
				return err
			}
			load.Plain = app.placeOrder(func(context.Context, ...outbox.Event) error { return nil })
			load.WithEvent = app.placeOrder(events.Write)
		}
		err := app.create(ctx)
		if err != nil {
			load.Drop()
		}
		return err
	})
	return load, err
}

// application is what the writers of "bench write" work on.
type application struct {
	db               *mongobase.DB
	accounts, orders *mongo.Collection
	topic            string
	payload          []byte
}

const accounts = 10_000

func (a application) drop(ctx context.Context) error {
	return errors.Join(a.accounts.Drop(ctx), a.orders.Drop(ctx))
}

func (a application) create(ctx context.Context) error {
	if err := a.drop(ctx); err != nil {
		return err
	}
	docs := make([]bson.M, accounts)
	for i := range docs {
		docs[i] = bson.M{"_id": i, "balance": 0}
	}
	if _, err := a.accounts.InsertMany(ctx, docs); err != nil {
		return err
	}
	return a.db.CreateCollection(ctx, a.orders.Name())
}

type commit = func(ctx context.Context, writer, n int) error

// insertInto inserts the document of an event, and does nothing else.
func (a application) insertInto(c *mongo.Collection) commit {
	return func(ctx context.Context, writer, n int) error {
		e := outbox.Event{ID: outbox.NewID(), Topic: a.topic, Key: fmt.Sprintf("key-%d-%d", writer, n%100), Payload: a.payload, ContentType: outbox.ContentTypeJSON}
		_, err := c.InsertOne(ctx, mongoapp.Document(e, time.Now()))
		return mongobase.Wrap("insert", err)
	}
}

// placeOrder updates an account, inserts an order, and gives write an event with the account as its key.
func (a application) placeOrder(write func(context.Context, ...outbox.Event) error) commit {
	return func(ctx context.Context, _, _ int) error {
		account := rand.IntN(accounts)
		return mongobase.Wrap("place an order", transact(ctx, a.db.Database, func(ctx context.Context) error {
			if _, err := a.accounts.UpdateByID(ctx, account, bson.M{"$inc": bson.M{"balance": 10}}); err != nil {
				return err
			}
			if _, err := a.orders.InsertOne(ctx, bson.M{"account": account, "amount": 10, "status": "placed"}); err != nil {
				return err
			}
			return write(ctx, outbox.Event{Topic: a.topic, Key: "key-" + strconv.Itoa(account), Type: "bench", Payload: a.payload})
		}))
	}
}
