package mysql

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/storeapi"
)

// # A full disk
//
// InnoDB needs space to roll back an insert of many rows, and the server aborts if it has none. So
// after any lack of space, settlements leave out the history for a while. They then move single
// rows, until enough of them have fitted to show that the table can grow.

const (
	noHistoryFor = 10 * time.Second
	// probeRows fill megabytes. A small table has some free pages, so fewer would prove nothing.
	probeRows = 10_000
	// After probeTime, a settlement leaves out the history of its other rows.
	probeTime = 2 * time.Second
)

var errWasFull = errclass.Trouble(errors.New("the disk is full"), "database: no space left")

// space is what the store knows of a lack of space. It is safe for concurrent use.
type space struct {
	fullAt     atomic.Pointer[time.Time]
	probesLeft atomic.Int64
}

func (s *space) note(err error) {
	if err != nil && sqlcode.LacksSpace(err) {
		s.fullAt.Store(new(time.Now()))
		s.probesLeft.Store(probeRows)
	}
}

func (s *space) wasFull() bool {
	at := s.fullAt.Load()
	return at != nil && time.Since(*at) < noHistoryFor
}

// probe settles delivered rows one by one while the space for their history is in doubt. It returns the
// rows that are left, and how many of the others were not as named.
func (se *settler) probe(ctx context.Context, c *conn, batch storeapi.Settlement) (rows []storeapi.Ref, missed int, _ error) {
	space := &se.db.space
	if space.wasFull() {
		return batch.Delivered, 0, errWasFull
	}
	if space.probesLeft.Load() <= 0 {
		return batch.Delivered, 0, nil
	}
	rows = slices.SortedFunc(slices.Values(batch.Delivered), func(a, b storeapi.Ref) int { return byID(&a, &b) })
	for began := time.Now(); len(rows) > 0 && space.probesLeft.Add(-1) >= 0; rows = rows[1:] {
		if time.Since(began) > probeTime {
			return rows, missed, errWasFull
		}
		out, err := se.attempt(ctx, c, storeapi.Settlement{Delivered: rows[:1], Dropped: batch.Dropped, Ignored: batch.Ignored}, true)
		if err != nil {
			return rows, missed, err
		}
		missed += out.Missed
	}
	return rows, missed, nil
}
