package inboxdb

import (
	"context"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/receive/sourcelog"
	"github.com/postrider/postrider/outbox"
)

// Checkpoints stores how far a consumer has applied the log of its source.
type Checkpoints interface {
	// Positions returns at least the named positions that exist. Even without a name, it fails if
	// the role may not read them.
	Positions(ctx context.Context, names []string) (sourcelog.Positions, error)
	// Peek returns a position, or 0. It must come first in its transaction. It locks no position, and
	// the rest of the transaction sees and waits for what it would without it.
	Peek(ctx context.Context, name string) (int64, error)
	// Move makes a move whose two positions differ.
	Move(ctx context.Context, m sourcelog.Move) error
	// Claim records ids in the inbox, and returns how many were new.
	Claim(ctx context.Context, ids []string) (fresh int, err error)
}

// Both statements go by the primary key.
const (
	insertPosition = "INTO {{inbox_version}} (version, consumer, topic, key) VALUES ($1::bigint, $2::text, $3::text, $4::text)"
	updatePosition = "UPDATE {{inbox_version}} SET version = $1::bigint WHERE consumer = $2::text AND topic = $3::text AND key = $4::text AND version = $5::bigint"
)

// MoveInSQL makes a move in a SQL database. Its two positions must differ, because some databases
// do not count a row that an update leaves as it is.
func MoveInSQL(ctx context.Context, tx outbox.Tx, d *sqldialect.Dialect, names outbox.Names, consumer string, m sourcelog.Move) error {
	statement, args := d.InsertIgnore.Of(insertPosition), []any{m.To, consumer, sourcelog.PositionTopic, m.Name}
	if m.From != sourcelog.Absent {
		statement, args = updatePosition, append(args, m.From)
	}
	rows, err := sqldialect.Affected(tx.ExecContext(ctx, d.Static(names, statement), args...))
	if err == nil && rows == 0 {
		return sourcelog.ErrMoved
	}
	return err
}
