package sqlite

import (
	"context"

	"github.com/postrider/postrider/internal/sql/schema"
	"github.com/postrider/postrider/relay"
)

// The version fence (package schema) stands while the outbox has a record of branches. All of this
// runs under the write lock.
const (
	selectVersionFence = `SELECT ` + schema.Version + `, ` + schema.Fences + `,
		EXISTS (SELECT 1 FROM {{control}} WHERE kind = '` + relay.ControlBranches + `') FROM {{version}}`
	insertVersionFence = `INSERT ` + schema.IntoFence
)

// moveFence makes the fence agree with the records.
func (sp *splitter) moveFence(ctx context.Context, tx transaction) error {
	var version int
	var stands, recorded bool
	err := tx.QueryRowContext(ctx, sp.db.sql(selectVersionFence)).Scan(&version, &stands, &recorded)
	switch {
	case err != nil || stands == recorded:
	case recorded:
		if err = schema.CheckBranches(version); err == nil {
			_, err = tx.ExecContext(ctx, sp.db.sql(insertVersionFence))
		}
	default:
		if _, err = tx.ExecContext(ctx, sp.db.sql(schema.KeepVersion)); err == nil {
			_, err = tx.ExecContext(ctx, sp.db.sql(schema.DeleteFence))
		}
	}
	return err
}
