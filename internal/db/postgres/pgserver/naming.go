package pgserver

import (
	"context"
	"encoding/binary"
	"errors"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/contract/sqlcode"
)

// Naming decides on which connections of a pool statements may be prepared under a name.
//
// Behind a pooler in transaction mode, the next transaction may be another server session's, where
// the name is unknown. A pooler is told by the process id: it makes up the one that it gives its
// clients. Should one pass for the server all the same, the first "no such statement" ends naming
// for the whole pool. The zero value is ready, and it is safe for concurrent use.
type Naming struct{ ended atomic.Bool }

const directKey = "postrider.direct"

// Direct reports whether names last on a connection. It asks the server once for each.
func (n *Naming) Direct(ctx context.Context, pg *pgconn.PgConn) (bool, error) {
	if n.Ended() {
		return false, nil
	}
	if direct, known := pg.CustomData()[directKey].(bool); known {
		return direct, nil
	}
	pid, err := PID(ctx, pg)
	if err != nil {
		return false, err
	}
	direct := pid != 0 && pid == pg.PID()
	pg.CustomData()[directKey] = direct
	return direct, nil
}

// Note ends naming if err shows that names do not last, and reports whether it does. An error
// from inside a function is about that function's own statements.
func (n *Naming) Note(err error) (lost bool) {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Where == "" && sqlcode.Postgres(pg) == sqlcode.LostStatement {
		n.End()
		return true
	}
	return false
}

// End makes all connections count as pooled.
func (n *Naming) End() { n.ended.Store(true) }

// Ended reports whether names have turned out not to last.
func (n *Naming) Ended() bool { return n.ended.Load() }

// QueryPID selects the process id of the server session that answers.
const QueryPID = "SELECT pg_catalog.pg_backend_pid()"

// PID returns the result of [QueryPID], or 0 if the server gives none.
func PID(ctx context.Context, pg *pgconn.PgConn) (uint32, error) {
	result := pg.ExecParams(ctx, QueryPID, nil, nil, nil, []int16{pgx.BinaryFormatCode}).Read()
	if result.Err != nil || len(result.Rows) != 1 || len(result.Rows[0][0]) != 4 {
		return 0, result.Err
	}
	return binary.BigEndian.Uint32(result.Rows[0][0]), nil
}
