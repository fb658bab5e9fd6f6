package sqlite

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/rules"
	"github.com/postrider/postrider/store/internal/xslices"
)

// Competing claims on SQLite are a lease on the rows. Elsewhere a claim is an
// open transaction; here that is the file's write lock, and an application that
// wrote 1,739 rows a second wrote one while a claim was open.
//
//	                 claim                      settle
//	due, not held ─────────► held = retry,    ─────────► delivered, dead, marked,
//	or retry due             retry_at = now              or as it was before
//	   ▲                     + lease
//	   └──────────────────── the lease ran out
//
// The lease is twice Config.PublishTimeout, publish has one of them, and
// settling the other. retry_at names the claim: a claim that outlived its lease
// finds another time there and touches nothing. A crash leaves the rows held
// until the lease runs out, with their attempts as they were.

// claimer serves competing claims: it takes due rows, has them published and settles them.
type claimer struct {
	db      *client
	large   *largeRows
	settler *settler
}

// Compete implements [storeapi.Claimer]. The context that publish is given ends
// after Config.PublishTimeout.
func (cl *claimer) Compete(ctx context.Context, q storeapi.ClaimQuery, publish func(context.Context, []storeapi.Row) storeapi.Settlement) (storeapi.Claimed, error) {
	c, err := cl.claim(ctx, q)
	if err != nil || len(c.rows) == 0 {
		return storeapi.Claimed{}, cl.db.explain("claim events of outbox", err)
	}
	rows := xslices.Map(c.rows, func(h heldRow) storeapi.Row { return h.Row })
	st := limits.Publish(ctx, cl.db.cfg.PublishTimeout, rows, publish)

	// What was accepted is settled also when ctx is done by now.
	settleCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cl.db.cfg.PublishTimeout)
	defer cancel()
	var kept int
	_, err = cl.settler.settle(settleCtx, st, func(ctx context.Context, tx transaction) (storeapi.Settlement, error) {
		own, err := cl.restore(ctx, tx, c)
		kept = len(own)
		isOwn := func(id storeapi.RowID) bool {
			_, ok := slices.BinarySearch(own, id.Int())
			return ok
		}
		return rules.Only(st, isOwn), err
	})
	if err == nil && kept < len(c.rows) {
		err = fmt.Errorf("%d of %d rows: the claim ran out before they were settled", len(c.rows)-kept, len(c.rows))
	}
	return storeapi.Claimed{Rows: len(c.rows)}, cl.db.explain("settle claimed events of outbox", err)
}

// claim is a set of rows under lease.
type claim struct {
	rows   []heldRow // as they were before
	list   string    // the ids of those that are leased
	parked []int64   // the ids of the others, which are too large for that
	till   int64     // their retry_at
}

// claim looks for candidates without a lock and takes them under it, so that a
// long table is not read while the application's writers wait. Where another
// relay took them in between, it looks again.
func (cl *claimer) claim(ctx context.Context, q storeapi.ClaimQuery) (claim, error) {
	paused, err := json.Marshal(append([]string{}, q.Without...))
	if err != nil {
		return claim{}, err
	}
	for range tries {
		var c claim
		var candidates []int64
		err := cl.db.read(ctx, func(tx transaction) (err error) {
			ms, far, err := cl.clock(ctx, tx, q)
			if err != nil {
				return err
			}
			parked, err := cl.large.stillParked(ctx, tx, limits.Rewritable(ctx))
			if err != nil {
				return err
			}
			candidates, err = readColumn[int64](ctx, tx, cl.large.bounded(ctx, parked, selectCandidates), q.Rows, ms, far, string(paused))
			return err
		})
		if err != nil || len(candidates) == 0 {
			return claim{}, err
		}
		err = cl.db.write(ctx, true, func(tx transaction) error {
			c = claim{}
			ms, far, err := cl.clock(ctx, tx, q)
			if err != nil {
				return err
			}
			c.rows, err = cl.readClaim(ctx, tx, candidates, q.Room(), ms, far)
			if err != nil || len(c.rows) == 0 {
				return err
			}
			var ids []int64
			for _, h := range c.rows {
				if h.Unloaded > limits.Rewritable(ctx) {
					c.parked = append(c.parked, h.ID.Int())
				} else {
					ids = append(ids, h.ID.Int())
				}
			}
			if len(c.parked) > 0 {
				if _, err := cl.large.parkLarge(ctx, tx, c.parked); err != nil {
					return err
				}
			}
			c.list, c.till = intList(ids), ms+2*ceilMillis(cl.db.cfg.PublishTimeout)
			_, err = execute(ctx, tx, cl.db.sql(updateClaimed), c.list, c.till)
			return err
		})
		if err != nil || len(c.rows) > 0 {
			return c, err
		}
	}
	return claim{}, nil
}

// readClaim reads the candidates that are still claimable, in order, up to the row with
// which their payloads reach room.
func (cl *claimer) readClaim(ctx context.Context, tx transaction, candidates []int64, room, ms int64, far sql.NullInt64) ([]heldRow, error) {
	rows, err := tx.QueryContext(ctx, cl.large.bounded(ctx, nil, selectClaim), intList(candidates), ms, far)
	if err != nil {
		return nil, err
	}
	defer rows.Close() //nolint:errcheck // rows.Err reports the error
	var claimed []heldRow
	for rows.Next() {
		h, err := scanHeld(ctx, rows)
		if err != nil {
			return nil, err
		}
		claimed = append(claimed, h)
		if room -= int64(len(h.Payload)); room <= 0 {
			break
		}
	}
	return claimed, rows.Err()
}

// clock returns now and far, which is NULL for a claim without retries.
func (cl *claimer) clock(ctx context.Context, tx transaction, q storeapi.ClaimQuery) (ms int64, far sql.NullInt64, err error) {
	err = tx.QueryRowContext(ctx, selectNow).Scan(&ms)
	return ms, sql.NullInt64{Int64: cl.db.cfg.far(ctx, ms), Valid: !q.WithoutRetries}, err
}

// restore gives the rows that are still under this claim the state they had
// before, and returns their ids with those of the parked ones, ascending.
func (cl *claimer) restore(ctx context.Context, tx transaction, c claim) ([]int64, error) {
	own, err := readColumn[int64](ctx, tx, cl.db.sql(selectClaimed), c.list, c.till)
	if err != nil {
		return nil, err
	}
	stmt, err := tx.PrepareContext(ctx, cl.db.sql(updateRestore))
	if err != nil {
		return nil, err
	}
	defer stmt.Close() //nolint:errcheck // its executions have reported their errors
	slices.Sort(own)
	for _, h := range c.rows {
		id := h.ID.Int()
		if _, ok := slices.BinarySearch(own, id); !ok {
			continue
		}
		var held, retryAt any
		if h.held != "" {
			held, retryAt = string(h.held), h.retryAt
		}
		if _, err := stmt.ExecContext(ctx, id, held, retryAt); err != nil {
			return nil, err
		}
	}
	return slices.Sorted(slices.Values(slices.Concat(own, c.parked))), nil
}
