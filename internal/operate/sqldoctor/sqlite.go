package sqldoctor

import (
	"context"
	"os"

	"github.com/postrider/postrider/internal/operate/doctor"
)

// Rights, indexes and the journal mode are the store's: it does not open without them.
var sqliteChecks = append([]check{
	{name: "outboxes", run: otherOutboxes(sqliteOutboxes)},
	{name: "transactions", run: (*exam).sqliteTransactions, ofTables: true},
	{name: "durability", run: (*exam).sqliteDurability},
}, spaceChecks...)

const sqliteFile = `SELECT file FROM pragma_database_list WHERE name = 'main'`

// logBytes is four times what the store cuts the log to whenever it can.
const logBytes = 256 << 20

// sqliteTransactions looks at the log, since SQLite has no list of its readers.
func (e *exam) sqliteTransactions(ctx context.Context) error {
	var file string
	if err := e.DB.QueryRowContext(ctx, sqliteFile).Scan(&file); err != nil {
		return err
	}
	log, err := os.Stat(file + "-wal")
	if err == nil && log.Size() > logBytes {
		e.find(doctor.Action, "end long reads (lsof names the processes that have the file open), then PRAGMA wal_checkpoint(TRUNCATE)",
			"the log %s has grown to %s: an open transaction may keep it from being reused", log.Name(), bytes(log.Size()))
	}
	return err
}

func (e *exam) sqliteDurability(context.Context) error {
	e.find(doctor.Unknown, "make sure that the application's connections have PRAGMA synchronous = FULL",
		"whether a commit survives a power cut is a setting of the writer's connection, which no other can see")
	return nil
}
