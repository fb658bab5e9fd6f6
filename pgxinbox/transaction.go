package pgxinbox

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// transaction is a pgx.Tx whose BEGIN is sent with its first Exec. Users get it only after
// that; until then its other methods would run outside of a transaction.
//
// pgx makes a Tx only by a round trip of its own. But a Tx is no more than a handle of its
// connection, so each connection gets two, once, by empty statements: one that stays open
// and does the work of every transaction there, and one that is closed and answers whoever
// uses a transaction after its end, when the connection may be another's.
type transaction struct {
	pgx.Tx
	closed pgx.Tx
	conn   *pgxpool.Conn // nil after the end
	begun  bool
}

type handles struct{ open, closed pgx.Tx }

const handlesKey = "postrider/pgxinbox"

func acquire(ctx context.Context, pool *pgxpool.Pool) (*transaction, error) {
	conn, err := pool.Acquire(ctx)
	if err != nil {
		return nil, err
	}
	data := conn.Conn().PgConn().CustomData()
	h, ok := data[handlesKey].(handles)
	if !ok {
		if h, err = newHandles(ctx, conn.Conn()); err != nil {
			conn.Release()
			return nil, err
		}
		data[handlesKey] = h
	}
	return &transaction{Tx: h.open, closed: h.closed, conn: conn}, nil
}

func newHandles(ctx context.Context, conn *pgx.Conn) (h handles, err error) {
	empty := pgx.TxOptions{BeginQuery: ";", CommitQuery: ";"}
	if h.open, err = conn.BeginTx(ctx, empty); err != nil {
		return h, err
	}
	if h.closed, err = conn.BeginTx(ctx, empty); err != nil {
		return h, err
	}
	return h, h.closed.Commit(ctx)
}

// begin sends BEGIN by itself, unless a statement has taken it along.
func (t *transaction) begin(ctx context.Context) error {
	if t.begun {
		return nil
	}
	_, err := t.Tx.Exec(ctx, "begin")
	t.begun = err == nil
	return err
}

func (t *transaction) Exec(ctx context.Context, query string, args ...any) (tag pgconn.CommandTag, err error) {
	if t.begun {
		return t.Tx.Exec(ctx, query, args...)
	}
	var batch pgx.Batch
	batch.Queue("begin")
	batch.Queue(query, args...).Exec(func(result pgconn.CommandTag) error {
		tag = result
		return nil
	})
	err = t.SendBatch(ctx, &batch).Close()
	t.begun = err == nil
	return tag, err
}

func (t *transaction) Commit(ctx context.Context) error {
	tag, err := t.end(ctx, "commit")
	if err == nil && tag.String() == "ROLLBACK" { // a statement had failed
		return pgx.ErrTxCommitRollback
	}
	return err
}

func (t *transaction) Rollback(ctx context.Context) error {
	_, err := t.end(ctx, "rollback")
	return err
}

func (t *transaction) end(ctx context.Context, how string) (pgconn.CommandTag, error) {
	conn := t.conn
	if conn == nil {
		return pgconn.CommandTag{}, pgx.ErrTxClosed
	}
	t.Tx, t.conn = t.closed, nil
	defer conn.Release() // the pool closes a connection that is busy or still in a transaction
	return conn.Exec(ctx, how)
}
