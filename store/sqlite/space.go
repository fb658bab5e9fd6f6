package sqlite

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"time"

	sqlite3 "modernc.org/sqlite/lib"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/storeapi"
)

// # A full disk
//
// Every write needs room in the log, even a deletion. The log's file keeps its size, and is used
// again from its start after a checkpoint. SQLite makes one only after a commit, so it never does
// once all commits fail. The store makes it instead, and deletes in parts that fit.
//
// SQLite commits new pages to the log even if the database's file has no room for them. No checkpoint can
// succeed after that, and no deletion helps. So the store refuses such a commit as if the log were full.

func isFull(err error) bool {
	return errors.Is(err, errNoRoom) || errorCode(err)&0xff == sqlite3.SQLITE_FULL || mayBeQuota(err)
}

// mayBeQuota reports whether a write to a file has failed. SQLite does not tell an exceeded quota from a broken disk.
func mayBeQuota(err error) bool { return errorCode(err) == sqlite3.SQLITE_IOERR_WRITE }

func spaceHint(err error) string {
	if mayBeQuota(err) {
		return "check the user's disk quota and limit on file sizes; if they leave space, check the disk itself"
	}
	return sqlcode.NoSpaceHint
}

var errNoRoom = errors.New("the disk has no room for new pages of the database")

// logPages is the length that the log reaches before SQLite makes a checkpoint.
const logPages = 1000

// withinRoom runs f, and returns errNoRoom if f has added pages that the next checkpoint may be unable
// to write. With the default page size, that refuses new pages while less than about 4 MB are free. The
// free space is known only on Linux and macOS.
func (db *client) withinRoom(ctx context.Context, tx transaction, f func(transaction) error) error {
	before, err := pragma(ctx, tx, "page_count")
	if err != nil {
		return err
	}
	if err := f(tx); err != nil {
		return err
	}
	pages, err := pragma(ctx, tx, "page_count")
	if err != nil || pages <= before {
		return err
	}
	pageSize, err := pragma(ctx, tx, "page_size")
	if err != nil {
		return err
	}
	free, known := db.freeSpace(db.file())
	if file, err := os.Stat(db.file()); err == nil && known {
		// The log takes its share of the disk first: these pages, and those of later commits.
		missing, log := pages*pageSize-file.Size(), (pages-before+logPages)*pageSize
		if missing > 0 && uint64(missing+log) > free {
			return errNoRoom
		}
	}
	return nil
}

// wasFull reports whether the history must stay unwritten, because it needs new pages. That also covers
// a lack of space that withinRoom cannot see, such as a quota. Later the history reuses freed pages.
func (db *client) wasFull() bool {
	at := db.fullAt.Load()
	return at != nil && time.Since(*at) < 10*time.Second
}

var errWasFull = errclass.Trouble(errors.New("the disk is full"), "database: no space left")

// checkpoint waits for nobody. The next write shows whether it has helped.
func (db *client) checkpoint(ctx context.Context, p *pool) {
	conns := cmp.Or(db.cfg.DB, p.write)
	_, _ = conns.ExecContext(ctx, "PRAGMA wal_checkpoint(PASSIVE)")
}

// deleteInParts records deliveries without their history, which could use up the room that the
// checkpoint needs. Each part that does not fit is halved.
func (se *settler) deleteInParts(ctx context.Context, rows []storeapi.Ref) (missed int, _ error) {
	for size := min(len(rows), 100); len(rows) > 0; {
		part := storeapi.Settlement{Delivered: slices.Clip(rows[:min(size, len(rows))])}
		var out storeapi.Settled
		err := se.db.write(ctx, se.db.cfg.DurableSettle, func(tx transaction) (err error) {
			out, err = se.settleIn(ctx, tx, part, false)
			if err != nil || se.db.cfg.Retention == NoRetention {
				return err
			}
			return se.recordGap(ctx, tx)
		})
		switch {
		case err == nil:
			rows, missed = rows[len(part.Delivered):], missed+out.Missed
		case isFull(err) && size > 1:
			size /= 2
		default:
			return missed, err
		}
	}
	return missed, nil
}
