package migrate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/pressly/goose/v3/database"

	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// record is goose's list of applied versions, in a table of our own shape: goose's
// lets two runs record the same version, and its names are not quoted.
type record struct {
	dialect outbox.Dialect
	names   outbox.Names
}

var _ database.Store = (*record)(nil)

func (r *record) on(db database.DBTxConn) sqldialect.Runner {
	return sqldialect.Runner{DB: db, Dialect: r.dialect, Names: r.names}
}

// Tablename is only for goose's messages.
func (r *record) Tablename() string { return r.names.Prefix + "_schema" }

func (r *record) CreateVersionTable(ctx context.Context, db database.DBTxConn) error {
	_, err := r.on(db).ExecContext(ctx, schema.CreateRecord(sqldialect.For(r.dialect)))
	return err
}

// Insert records a version in the migration's transaction. A second record of
// the same version fails, and takes the second run of the migration with it;
// version 0 stands for the empty table, which both of two runs may record.
func (r *record) Insert(ctx context.Context, db database.DBTxConn, req database.InsertRequest) error {
	const into = "INTO {{outbox_schema}} (version) VALUES ($1)"
	query := "INSERT " + into
	if req.Version == 0 {
		query = sqldialect.For(r.dialect).InsertIgnore.Of(into)
	}
	_, err := r.on(db).ExecContext(ctx, query, req.Version)
	return err
}

func (r *record) Delete(ctx context.Context, db database.DBTxConn, version int64) error {
	_, err := r.on(db).ExecContext(ctx, "DELETE FROM {{outbox_schema}} WHERE version = $1", version)
	return err
}

func (r *record) GetMigration(ctx context.Context, db database.DBTxConn, version int64) (*database.GetMigrationResult, error) {
	var n int64
	err := r.on(db).Row(ctx, "SELECT version FROM {{outbox_schema}} WHERE version = $1", version)(&n)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, database.ErrVersionNotFound
	}
	if err != nil {
		return nil, err
	}
	// When it was applied is for people who read the table; goose shows it only
	// in a status of its own.
	return &database.GetMigrationResult{Timestamp: time.Time{}, IsApplied: true}, nil
}

func (r *record) GetLatestVersion(ctx context.Context, db database.DBTxConn) (int64, error) {
	var latest sql.NullInt64
	err := r.on(db).Row(ctx, "SELECT max(version) FROM {{outbox_schema}}")(&latest)
	if err != nil {
		return 0, err
	}
	if !latest.Valid {
		return 0, database.ErrVersionNotFound
	}
	return latest.Int64, nil
}

func (r *record) ListMigrations(ctx context.Context, db database.DBTxConn) ([]*database.ListMigrationsResult, error) {
	const query = "SELECT version FROM {{outbox_schema}} ORDER BY version DESC"
	return sqldialect.Collect(ctx, r.on(db), query, nil, func(scan sqldialect.Scan) (*database.ListMigrationsResult, error) {
		applied := &database.ListMigrationsResult{IsApplied: true}
		return applied, scan(&applied.Version)
	})
}

// versions returns the recorded versions; none if there is no record at all.
func (r *record) versions(ctx context.Context, db *sql.DB, exists bool) (map[int64]bool, error) {
	applied := map[int64]bool{}
	if !exists {
		return applied, nil
	}
	list, err := r.ListMigrations(ctx, db)
	if err != nil {
		return nil, fmt.Errorf("record of migrations %s: %w", r.Tablename(), err)
	}
	for _, m := range list {
		if m.Version > 0 {
			applied[m.Version] = true
		}
	}
	return applied, nil
}
