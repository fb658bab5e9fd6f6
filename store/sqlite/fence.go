package sqlite

import (
	"context"
	"database/sql"
	"errors"

	"github.com/postrider/postrider/internal/sql/schema"
	"github.com/postrider/postrider/internal/storeapi"
	"github.com/postrider/postrider/store/internal/branches"
)

// The version fence (package schema) stands while the outbox has a record of branches. It changes
// only under the write lock.
const (
	selectVersionFence = `SELECT ` + schema.Version + `, ` + schema.Fences + `, ` + schema.Raised + `,
		EXISTS (SELECT 1 FROM {{control}} WHERE kind = '` + storeapi.ControlBranches + `') FROM {{version}}`
	insertVersionFence = `INSERT OR IGNORE ` + schema.IntoFence
)

// moveFence makes the fence agree with the records.
func (sp *splitter) moveFence(ctx context.Context, tx transaction) error {
	var version int
	var stands, raised, recorded bool
	err := tx.QueryRowContext(ctx, sp.db.sql(selectVersionFence)).Scan(&version, &stands, &raised, &recorded)
	var statements []string
	switch {
	case err != nil:
	case recorded && !raised:
		statements, err = []string{schema.DeleteReplaced, insertVersionFence}, schema.CheckBranches(version)
	case !recorded && stands:
		statements = []string{schema.KeepVersion, schema.DeleteFence}
	}
	for _, statement := range statements {
		if err == nil {
			_, err = tx.ExecContext(ctx, sp.db.sql(statement))
		}
	}
	return err
}

// restoreFence writes the fence again if a record lacks it, as after a restore.
func restoreFence(ctx context.Context, s *Store) error {
	var topic, record string
	err := s.db.read(ctx, func(tx transaction) error {
		if err := tx.QueryRowContext(ctx, s.db.sql(schema.Unfenced)).Scan(&topic, &record); !errors.Is(err, sql.ErrNoRows) {
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	return branches.RestoreFence(ctx, s, topic, record)
}

// CheckBranches returns an error if a migration is missing that branches need. It changes nothing.
func (s *Store) CheckBranches(ctx context.Context) error {
	var version int
	err := s.db.read(ctx, func(tx transaction) error {
		return tx.QueryRowContext(ctx, s.db.sql(`SELECT `+schema.Version+` FROM {{version}}`)).Scan(&version)
	})
	if err != nil {
		return s.db.explain("check branches in outbox", err)
	}
	return schema.CheckBranches(version)
}
