package schema

import (
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/stored/historygap"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// This file has the SQL of package historygap.

const (
	gapColumns = `(slot, first_second, last_second, kept_until)`
	// IntoGapSeed is the row that makes PostgreSQL allocate the table's pages. It is no gap.
	IntoGapSeed = `INTO {{outbox_history_gap}} ` + gapColumns + ` VALUES (0, 0, 0, 0)`
	// SelectGaps reads the records.
	SelectGaps = `SELECT first_second, last_second, kept_until FROM {{outbox_history_gap}} WHERE kept_until > 0`

	gapValues = gapColumns + ` VALUES (/slot/, /first/, /last/, /now/ + /retention/)`
	// On MySQL an assignment sees those before it, so first_second must come first.
	widenGap = `
	first_second = CASE WHEN g.first_second > /first/ OR g.kept_until < /now/ AND g.last_second + /retention/ < /now/
		THEN /first/ ELSE g.first_second END,
	last_second = CASE WHEN g.last_second < /last/ THEN /last/ ELSE g.last_second END,
	kept_until = CASE WHEN g.kept_until < /now/ + /retention/ THEN /now/ + /retention/ ELSE g.kept_until END`
	// The condition limits PostgreSQL to one row version a second, because an old snapshot keeps them all.
	upsertGap = `INSERT INTO {{outbox_history_gap}} AS g ` + gapValues + ` ON CONFLICT (slot) DO UPDATE SET` + widenGap + `
WHERE g.first_second > /first/ OR g.last_second < /last/ OR g.kept_until < /now/ + /retention/`
)

var gapUpserts = map[outbox.Dialect]string{
	outbox.Postgres: upsertGap,
	outbox.SQLite:   upsertGap,
	outbox.MySQL:    `INSERT INTO {{outbox_history_gap}} ` + gapValues + ` ON DUPLICATE KEY UPDATE` + strings.ReplaceAll(widenGap, "g.", ""),
}

// RecordGap returns the statement that records a loss at the present time. It locks a row that all
// relays share, so it should come late in its transaction.
func RecordGap(d *sqldialect.Dialect, retention time.Duration) string {
	now := d.Seconds.Of(d.Now)
	return gapStatement(d, historygap.Slot(time.Now(), retention), now, now, retention)
}

// RecordPrunedGap returns the statement that records the period of a prune.
func RecordPrunedGap(d *sqldialect.Dialect, first, last time.Time, retention time.Duration) string {
	return gapStatement(d, historygap.PruneSlot, strconv.FormatInt(first.Unix(), 10), strconv.FormatInt(last.Unix(), 10), retention)
}

func gapStatement(d *sqldialect.Dialect, slot int64, first, last string, retention time.Duration) string {
	return strings.NewReplacer(
		"/slot/", strconv.FormatInt(slot, 10), "/first/", first, "/last/", last,
		"/now/", d.Seconds.Of(d.Now), "/retention/", strconv.FormatInt(int64(retention.Seconds()), 10),
	).Replace(gapUpserts[d.Name])
}

// CannotRecordGap reports whether the record has to wait for a migration or a grant. Delivery then
// goes on without it. Any other error fails the settlement, unless a [LateGap] takes the record.
func CannotRecordGap(d *sqldialect.Dialect, err error) bool {
	return err != nil && (d.IsDenied(err) || sqldialect.IsMissing(err))
}
