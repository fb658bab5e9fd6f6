package sqlconsume

import (
	"context"
	"database/sql"
	"slices"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/outbox"
)

const (
	// largestValue leaves room for hexadecimal digits within the gigabyte of PostgreSQL and SQLite.
	largestValue = 256 << 20
	// driverPacket is the largest statement that the MySQL driver sends.
	driverPacket = 64 << 20
	// otherColumns is the room in a statement for all but the payload.
	otherColumns = 1 << 20
)

// MaxPayload returns the size of the largest payload that one statement can carry. MySQL answers
// a larger statement by closing the connection, which would look like an endless outage.
func (t *Table) MaxPayload(ctx context.Context) (int, error) {
	if t.dialect.Name != outbox.MySQL {
		return largestValue, nil
	}
	var packet int
	err := t.db.QueryRowContext(ctx, "SELECT @@max_allowed_packet").Scan(&packet)
	return max((min(packet, driverPacket)-otherColumns)/2, dbapi.SmallPayload), err // escaping can double a payload
}

// statements cuts the arguments of some rows into those of each statement.
func (t *Table) statements(rows [][]any) (all [][][]any) {
	for some := range slices.Chunk(rows, t.statementRows()) {
		if t.dialect.Name == outbox.MySQL {
			all = append(all, sqldialect.MySQLChunks(some, escapedLength)...)
		} else {
			all = append(all, some)
		}
	}
	return all
}

// escapedLength is at least the length of a row in a statement, after the driver has put its arguments in.
func escapedLength(row []any) (n int) {
	for _, arg := range row {
		switch value := arg.(type) {
		case string:
			n += withEscapes(value)
		case []byte:
			n += withEscapes(value)
		case sql.NullString:
			n += withEscapes(value.String)
		}
		n += len("(_binary''), ")
	}
	return n
}

func withEscapes[T string | []byte](value T) int {
	n := len(value)
	for i := range len(value) {
		switch value[i] {
		case 0, '\n', '\r', 0x1a, '\'', '"', '\\':
			n++
		}
	}
	return n
}
