package sqlite

import (
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"strconv"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/branches"
	"github.com/postrider/postrider/store/internal/limits"
)

// scanRow reads the columns of the constant row, and those behind it.
func scanRow(ctx context.Context, rows *sql.Rows, behind ...any) (storeapi.Row, error) {
	var (
		r                                   storeapi.Row
		id                                  int64
		event, failures                     string
		tombstone                           bool
		headers                             sql.Null[[]byte]
		created, queued, available, largest int64
	)
	err := rows.Scan(append([]any{
		&id, &event, &r.Generation, &r.Topic, &r.Key.Key, &r.Type, &r.SchemaVersion, &r.SubjectVersion,
		&tombstone, &r.Payload, &r.ContentType, &headers, &created, &queued, &available, &r.Attempts, &r.LastError, &failures, &largest,
	}, behind...)...)
	if err != nil {
		return storeapi.Row{}, err
	}
	r.ID, r.Digest = storeapi.IntID(id), branches.Digest(r.Topic)
	r.Failures = storeapi.DecodeFailures(r.LastError, failures)
	var isUUID bool
	if r.EventID, isUUID = parseID(event); !isUUID {
		r.Identity = event
	}
	if r.Payload == nil && !tombstone {
		r.Payload = []byte{} // the driver makes no difference between empty and NULL
	}
	if !limits.Unload(&r, largest, storeapi.LimitsOf(ctx).RowBytes) {
		r.Headers, r.Flaw = limits.Headers(headers.V, limits.NullAsWord)
	}
	r.Created, r.Queued = fromMillis(created), fromMillis(queued)
	if available != 0 {
		r.Available = fromMillis(available)
	}
	return r, nil
}

// parseID reads an event id. The table's CHECK sees to it that it is a UUID, but
// a CHECK can be switched off, and one bad row must not stop the whole outbox:
// it stands for itself on the wire, and for settling is hashed to an id.
func parseID(text string) (id outbox.ID, isUUID bool) {
	if id, err := outbox.ParseID(text); err == nil {
		return id, true
	}
	sum := sha256.Sum256([]byte(text))
	return outbox.ID(sum[:len(id)]), false
}

func byTopic(a, b storeapi.Row) int { return cmp.Compare(a.Topic, b.Topic) }

// intList is a JSON array of ids, for json_each.
func intList(ids []int64) string {
	b := make([]byte, 0, 12*len(ids)+2)
	b = append(b, '[')
	for i, id := range ids {
		if i > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendInt(b, id, 10)
	}
	return string(append(b, ']'))
}

// readColumn returns the values of a query of one column.
func readColumn[T any](ctx context.Context, tx transaction, query string, args ...any) (all []T, _ error) {
	var value T
	err := sqldialect.ForEachRow(ctx, tx, query, args, []any{&value}, func() { all = append(all, value) })
	if err != nil {
		return nil, err
	}
	return all, nil
}

func execute(ctx context.Context, tx transaction, query string, args ...any) (int64, error) {
	return sqldialect.Affected(tx.ExecContext(ctx, query, args...))
}
