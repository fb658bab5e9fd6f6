package sqlconsume

import (
	"context"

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
