package migrate

import (
	"context"
	"errors"
	"fmt"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/relay"
)

var mysqlKind = kind{
	guard:        guardMySQL,
	guardFailed:  func(err error) bool { return sqlcode.Of(err) == sqlcode.SeveralRows },
	exclusively:  (*Migrator).exclusivelyMySQL,
	explain:      mysqlserver.Explain,
	fitsVersion5: hasKeyIndex,
	takeOverView: takeOverView,
}

func hasKeyIndex(ctx context.Context, m *Migrator, _ map[int64]bool) (found bool, err error) {
	const query = `SELECT EXISTS (SELECT 1 FROM information_schema.statistics
WHERE table_schema = {{text:schema}} AND table_name = {{text:outbox}} AND index_name = {{text:outbox_key}})`
	if err := m.db.QueryRowContext(ctx, m.names.Expand(m.dialect, query)).Scan(&found); err != nil {
		return false, fmt.Errorf("list of indexes: %w", err)
	}
	return found, nil
}

// guardMySQL fails where a subquery that may have one row has a second one, since
// errors can be raised only in procedures. The tables go while they are locked:
// nothing here happens in one transaction.
const guardMySQL = `
LOCK TABLES {{outbox}} WRITE, {{dead}} WRITE;
DO (SELECT 1 UNION ALL SELECT 1 FROM {{outbox}});
DO (SELECT 1 UNION ALL SELECT 1 FROM {{dead}});
DROP TABLE {{outbox}}, {{dead}};
UNLOCK TABLES;
`

// exclusivelyMySQL holds a lock that is the session's and ends with it.
func (m *Migrator) exclusivelyMySQL(ctx context.Context, f func() error) error {
	conn, err := m.db.Conn(ctx)
	if err != nil {
		return fmt.Errorf("lock of migrations: %w", err)
	}
	defer conn.Close() //nolint:errcheck // the lock is released
	for _, names := range m.locks() {
		name, err := schema.LockMySQL(ctx, conn, names)
		if errors.Is(err, schema.ErrLocked) {
			return relay.Hint(err, "wait for it, or see who it is with SHOW PROCESSLIST")
		}
		if err != nil {
			return fmt.Errorf("lock of migrations: %w", err)
		}
		defer conn.ExecContext(context.WithoutCancel(ctx), "DO RELEASE_LOCK(?)", name) //nolint:errcheck // it ends with the session too
	}
	return f()
}
