package sqlite

import (
	"context"
	"errors"
	"slices"
	"time"

	sqlite3 "modernc.org/sqlite/lib"

	"github.com/postrider/postrider/relay"
)

// # A full disk
//
// Every write needs room in the log, even a deletion. The log's file keeps its size, and is used
// again from its start after a checkpoint. SQLite makes one only after a commit, so it never does
// once all commits fail. The store makes it instead, and deletes in parts that fit.

func isFull(err error) bool { return errorCode(err)&0xff == sqlite3.SQLITE_FULL }

// wasFull reports whether the history must stay unwritten. It would commit new pages to the log, for which
// the database's file may have no room, and no checkpoint could succeed then. Later it reuses freed pages.
func (db *client) wasFull() bool {
	at := db.fullAt.Load()
	return at != nil && time.Since(*at) < 10*time.Second
}

var errWasFull = relay.Trouble(errors.New("the disk is full"), "database: no space left")

// checkpoint waits for nobody. The next write shows whether it has helped.
func (db *client) checkpoint(ctx context.Context, p *pool) {
	conns := db.cfg.DB
	if conns == nil {
		conns = p.write
	}
	_, _ = conns.ExecContext(ctx, "PRAGMA wal_checkpoint(PASSIVE)")
}

// deleteInParts records deliveries without their history, which could use up the room that the
// checkpoint needs. Each part that does not fit is halved.
func (se *settler) deleteInParts(ctx context.Context, rows []relay.Ref) (missed int, _ error) {
	for size := min(len(rows), 100); len(rows) > 0; {
		part := relay.Settlement{Delivered: slices.Clip(rows[:min(size, len(rows))])}
		var out relay.Settled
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
