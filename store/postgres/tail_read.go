package postgres

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/limits"
)

// logReader reads a replication connection. It waits for the socket and nothing else, and
// confirms the log whether or not its events are published: the position is never resumed from.
// So the server can recycle its log, and shut down, while a broker is away.
type logReader struct {
	pg   *pgconn.PgConn
	tail storeapi.Tail
	of   outbox.Publication
	into *stream // nil: it only rings

	progress  *logProgress
	flushed   uint64 // the last position that was reported as flushed
	confirmAt time.Time

	relation uint32 // the outbox
	columns  []int  // where each of rowColumns stands in its tuples
	decoder  decoder
	rowBytes int64 // of storeapi.Limits

	// Of the transaction that is being received:
	xid      uint32
	keeping  bool
	inserted bool
}

// largestMessage bounds the memory for one row. A larger one ends the stream, and the next
// begins behind it.
const largestMessage = 16 << 20

func (r *logReader) run(ctx context.Context) error {
	r.rowBytes = storeapi.LimitsOf(ctx).RowBytes
	socket := r.pg.Conn()
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	r.pg.Frontend().SetMaxBodyLen(largestMessage)
	for heard := time.Now(); ; {
		if now := time.Now(); !now.Before(r.confirmAt) {
			if err := r.confirm(true); err != nil {
				return err
			}
			r.confirmAt = now.Add(min(time.Second, r.tail.Timeout/4))
			if err := socket.SetReadDeadline(r.confirmAt); err != nil {
				return err
			}
		}
		// With a context that can end, pgx would set a watch for each message.
		message, err := r.pg.ReceiveMessage(context.Background()) //nolint:contextcheck // ctx closes the socket
		switch {
		case err == nil:
			heard = time.Now()
			if err := r.receive(message); err != nil {
				return err
			}
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return err
		case time.Since(heard) > r.tail.Timeout:
			return fmt.Errorf("the server is silent for %v", r.tail.Timeout)
		}
	}
}

func (r *logReader) receive(message pgproto3.BackendMessage) error {
	switch m := message.(type) {
	case *pgproto3.ErrorResponse:
		return pgconn.ErrorResponseToPgError(m)
	case *pgproto3.CopyDone, *pgproto3.CommandComplete:
		return errors.New("ended by the server")
	case *pgproto3.CopyData:
		return r.copied(m.Data)
	}
	return nil
}

func (r *logReader) copied(data []byte) error {
	if len(data) == 0 {
		return errResult
	}
	switch data[0] {
	case pglogrepl.PrimaryKeepaliveMessageByteID:
		alive, err := pglogrepl.ParsePrimaryKeepaliveMessage(data[1:])
		r.progress.receive(alive.ServerWALEnd) // the log of other tables and databases too
		if err == nil && alive.ReplyRequested {
			return r.confirm(false)
		}
		return err
	case pglogrepl.XLogDataByteID:
		log, err := pglogrepl.ParseXLogData(data[1:])
		if err != nil || len(log.WALData) == 0 {
			return errResult
		}
		return r.change(log.WALData)
	}
	return nil
}

// change takes in one message of pgoutput. Protocol 1 sends committed transactions only,
// one after the other, so a row can be passed on before the rest has come.
func (r *logReader) change(data []byte) error {
	if pglogrepl.MessageType(data[0]) == pglogrepl.MessageTypeInsert {
		if r.inserted = true; !r.keeping {
			return nil
		}
	}
	message, err := pglogrepl.Parse(data)
	if err != nil {
		return err
	}
	switch m := message.(type) {
	case *pglogrepl.BeginMessage:
		r.xid, r.inserted, r.keeping = m.Xid, false, r.into != nil && r.into.keeps()
	case *pglogrepl.RelationMessage:
		if r.into != nil && m.Namespace == r.of.Schema && m.RelationName == r.of.Table {
			return r.describe(m)
		}
	case *pglogrepl.InsertMessage:
		if m.RelationID == r.relation && r.columns != nil {
			return r.insert(m.Tuple.Columns)
		}
	case *pglogrepl.CommitMessage:
		r.progress.receive(m.TransactionEndLSN)
		if r.inserted {
			r.tail.Ring()
		}
	}
	return nil
}

// rowTypes are the types of rowColumns.
var rowTypes = [...]uint32{
	pgtype.Int8OID, pgtype.UUIDOID, pgtype.Int4OID, pgtype.TextOID, pgtype.TextOID, pgtype.TextOID, pgtype.Int4OID, pgtype.Int8OID,
	pgtype.ByteaOID, pgtype.TextOID, pgtype.JSONBOID, pgtype.TimestamptzOID, pgtype.TimestamptzOID, pgtype.TimestamptzOID, pgtype.Int4OID, pgtype.TextOID,
	pgtype.TextOID,
}

// describe finds our columns by name; others may come and go.
func (r *logReader) describe(m *pglogrepl.RelationMessage) error {
	if m.RelationID != r.relation { // a table that took the outbox's name may have brought rows along
		r.into.drop()
		r.keeping = false
	}
	r.relation, r.columns = m.RelationID, nil
	for i, name := range strings.Split(rowColumns, ",") {
		name = strings.TrimPrefix(strings.TrimSpace(name), "o.")
		at := slices.IndexFunc(m.Columns, func(c *pglogrepl.RelationMessageColumn) bool {
			return c.Name == name && decodes(rowTypes[i], c.DataType)
		})
		if at < 0 {
			return fmt.Errorf("column %s is missing or of another type: %w", name, errResult)
		}
		r.columns = append(r.columns, at)
	}
	return nil
}

// insert decodes a row. Its values have the binary form of a query's, so the decoder is the
// fetch's, and both make the same event of it.
func (r *logReader) insert(tuple []*pglogrepl.TupleDataColumn) error {
	var values [len(rowTypes)][]byte
	for i, at := range r.columns {
		if at >= len(tuple) || tuple[at].DataType != pglogrepl.TupleDataTypeBinary && tuple[at].DataType != pglogrepl.TupleDataTypeNull {
			return fmt.Errorf("event row: %w", errResult)
		}
		values[i] = tuple[at].Data
	}
	e := logged{xid: r.xid, digest: digest(values[:digestColumns])}
	if err := r.decoder.row(values[:], &e.Row); err != nil {
		return err
	}
	largest := max(len(e.Payload), len(values[10])-1, len(e.Type), len(e.ContentType))
	if limits.Unload(&e.Row, int64(largest), r.rowBytes) {
		values[5], values[8], values[9], values[10] = nil, nil, nil, nil // they take no room in the stream
	}
	e.size = int64(loggedOverhead + headerOverhead*len(e.Headers))
	for _, v := range values {
		e.size += int64(len(v))
	}
	if r.keeping = r.into.add(e); !r.keeping {
		r.tail.Ring() // the rest of a huge transaction may take long to come
	}
	return nil
}

// digestColumns are the first of rowColumns: all but those that relays change.
const digestColumns = 14

// digest hashes values as record_send spells them: their number, then type, length and
// bytes of each.
func digest(values [][]byte) (sum [sha256.Size]byte) {
	h := sha256.New()
	var word [4]byte
	number := func(n int) { h.Write(binary.BigEndian.AppendUint32(word[:0], uint32(n))) }
	number(len(values))
	for i, v := range values {
		number(int(rowTypes[i]))
		if v == nil {
			number(-1)
			continue
		}
		number(len(v))
		h.Write(v)
	}
	h.Sum(sum[:0])
	return sum
}
