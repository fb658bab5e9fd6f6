package adopted

import (
	"context"
	"slices"

	"github.com/postrider/postrider/internal/db/mysql/mysqlurl"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted/internal/dialect"
	"github.com/postrider/postrider/store/adopted/internal/mapping"
)

// checkIsolation refuses a pool whose sessions see uncommitted rows: the relay would publish
// events whose transaction is then rolled back. Only MySQL and MariaDB have such sessions.
func checkIsolation(ctx context.Context, db sqldialect.Querier, d outbox.Dialect) error {
	if d != outbox.MySQL {
		return nil
	}
	values, err := sqldialect.Collect(ctx, db, mysqlurl.QuerySettings, nil, func(scan func(...any) error) (value string, err error) {
		err = scan(new(string), &value)
		return value, err
	})
	if slices.Contains(values, "READ-UNCOMMITTED") {
		return mapping.Refuse("set transaction_isolation (tx_isolation on older MariaDB) to 'READ-COMMITTED' in the data source name of Config.DB",
			"the connections use READ UNCOMMITTED, so they would read events before their transaction commits")
	}
	return err
}

const queryEngine = `SELECT ENGINE FROM information_schema.TABLES JOIN information_schema.ENGINES USING (ENGINE)
WHERE TABLE_SCHEMA = COALESCE(NULLIF(?, ''), DATABASE()) AND TABLE_NAME = ? AND TRANSACTIONS <> 'YES'`

// checkEngine refuses a MySQL or MariaDB table whose storage engine has no transactions.
func checkEngine(ctx context.Context, c Config, d dialect.Dialect) error {
	if c.Dialect != outbox.MySQL {
		return nil
	}
	engines, err := sqldialect.Collect(ctx, c.DB, queryEngine, []any{c.Schema, c.Table}, sqldialect.Value[string])
	if len(engines) == 0 {
		return err
	}
	return mapping.Refuse("ALTER TABLE "+dialect.Qualified(d, c.Schema, c.Table)+" ENGINE = InnoDB",
		"the engine %s has no transactions, so events of rolled-back transactions would be published", engines[0])
}
