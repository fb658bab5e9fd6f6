package ledger

import (
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// inLockOrder returns the operand of IN for rows that a statement changes. PostgreSQL would lock
// those of a plain list in any order, and relays would deadlock.
func (s storage) inLockOrder(keys []string) string {
	list := strings.Join(keys, ", ")
	if s.d != sqldialect.Postgres || len(keys) < 2 {
		return list
	}
	return "SELECT source FROM " + s.table + " WHERE source IN (" + list + ") ORDER BY source FOR UPDATE"
}
