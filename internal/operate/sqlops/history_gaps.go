package sqlops

import (
	"context"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/stored/historygap"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// GapRecords implements [operate.GapReader].
func (h history) GapRecords(ctx context.Context) ([]historygap.Record, error) {
	records, err := collect(ctx, h.Database, h.DB, func(r *historygap.Record) []any { return []any{&r.First, &r.Last, &r.KeptUntil} }, schema.SelectGaps)
	if err != nil {
		return nil, monitor(h).unsupported(fmt.Errorf("gaps in the history: %w", err))
	}
	return records, nil
}

// IsDiskFull implements [operate.FullDiskWriter].
func (writer) IsDiskFull(err error) bool {
	const sqliteFull = 13
	return sqlcode.Of(err) == sqlcode.DiskFull || sqldialect.SQLiteCode(err) == sqliteFull
}

// RecordPruned implements [operate.FullDiskWriter].
func (w writer) RecordPruned(ctx context.Context, first, last time.Time, retention time.Duration) error {
	_, err := w.exec(ctx, w.DB, schema.RecordPrunedGap(w.sql(), first, last, retention))
	return err
}
