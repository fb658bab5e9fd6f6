// Package mongoops is the [operate.Backend] of MongoDB.
//
// MongoDB has no locks to wait for. A transaction that writes a document which has changed since
// its snapshot fails, and is repeated on a new snapshot. So a transaction locks a document by
// writing to it, and an event that a relay settles meanwhile is missed in the repetition.
package mongoops

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/db/mongodb/mongoapp"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate"
)

// Source lends the database to f, and returns the error of f as it is. Its owner may replace the
// client between calls.
type Source func(ctx context.Context, f func(context.Context, *mongobase.DB) error) error

// New returns the backend of a database. It is safe for concurrent use.
func New(source Source) operate.Backend {
	var outbox mongoapp.Presence
	return backend{unchecked: source, source: source.requiring(&outbox, func(db *mongobase.DB) string { return db.Outbox.Name() })}
}

// requiring returns a source that refuses a database without a collection. MongoDB reads a missing
// collection as an empty one, so a wrong name would pass for an outbox that has nothing to do.
func (s Source) requiring(p *mongoapp.Presence, name func(*mongobase.DB) string) Source {
	return func(ctx context.Context, f func(context.Context, *mongobase.DB) error) error {
		return s(ctx, func(ctx context.Context, db *mongobase.DB) error {
			if err := p.Require(ctx, db.Database, name(db)); err != nil {
				return err
			}
			return f(ctx, db)
		})
	}
}

type backend struct {
	source Source
	// unchecked serves a role that cannot see the outbox.
	unchecked Source
}

func (backend) Traits() operate.Traits            { return operate.Traits{} }
func (b backend) Events() operate.EventReader     { return eventReader(b) }
func (b backend) History() operate.HistoryReader  { return history(b) }
func (b backend) Journal() operate.JournalReader  { return journal(b) }
func (b backend) Writer() operate.Writer          { return writer(b) }
func (b backend) Monitor() operate.Monitor        { return monitor(b) }
func (b backend) InSchema(string) operate.Backend { return b }

// WithLease changes nothing, because the transaction of a silent process is killed within
// seconds by whoever waits for it.
func (b backend) WithLease(time.Duration) operate.Backend { return b }

// with calls f on the current database, and says in its error what was being done.
func with[T any](ctx context.Context, source Source, what string, f func(*mongobase.DB) (T, error)) (result T, err error) {
	err = source(ctx, func(_ context.Context, db *mongobase.DB) (err error) {
		result, err = f(db)
		return err
	})
	switch {
	case err == nil, errors.Is(err, operate.ErrNotFound), errors.Is(err, mongoapp.ErrNotMigrated):
	case isRefusal(err):
		err = mongobase.Wrap(what, err)
	default:
		err = fmt.Errorf("%s: %w", what, err)
	}
	return result, err
}

// isRefusal reports whether the server would answer a repetition alike. Only such an error gets a
// hint here, because an operation stops at an error with a hint and retries the others.
func isRefusal(err error) bool {
	return mongobase.Code(err) != 0 && !mongoapp.HasLabel(err, mongoapp.Transient, mongoapp.UnknownCommit, "RetryableWriteError")
}

// all reads a cursor to its end, and converts each document. The list is never nil.
func all[D, T any](ctx context.Context, cursor *mongo.Cursor, err error, convert func(D) T) ([]T, error) {
	docs, err := mongobase.All[D](ctx, cursor, err)
	if err != nil {
		return nil, err
	}
	list := make([]T, len(docs))
	for i, doc := range docs {
		list[i] = convert(doc)
	}
	return list, nil
}

// ceiling rounds a time up to the milliseconds of a BSON date. The driver would round it down,
// which makes "before t" miss dates and "from t on" include some.
func ceiling(t time.Time) time.Time { return t.Add(time.Millisecond - 1).Truncate(time.Millisecond) }
