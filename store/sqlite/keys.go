package sqlite

import (
	"context"
	"database/sql"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/rules"
)

// A closed key is read by itself. What may be sent now are its held rows in
// order, up to the first that must wait: a blocked one, one whose retry is not
// due, or the lowest row of the key that is not held yet (another relay may
// just be sending it, and what follows must not pass it).
//
// Events without a key promise no order: each of them is a head, and one that
// waits stops no other.

// keyReader reads the keys that have held events.
type keyReader struct {
	db    *client
	large *largeRows
}

// heldRow is a row with its state.
type heldRow struct {
	storeapi.Row
	held    storeapi.Held
	retryAt int64
}

func scanHeld(ctx context.Context, rows *sql.Rows) (h heldRow, err error) {
	var held sql.NullString
	h.Row, err = scanRow(ctx, rows, &held, &h.retryAt)
	h.held = storeapi.Held(held.String)
	return h, err
}

// ReadKeys implements [storeapi.Store].
func (kr *keyReader) ReadKeys(ctx context.Context, keys []storeapi.Key, limit int) ([]storeapi.KeyRead, error) {
	var out []storeapi.KeyRead
	err := kr.db.read(ctx, func(tx transaction) error {
		tx, release := prepareOnce(tx)
		defer release()
		out = make([]storeapi.KeyRead, len(keys))
		var ms int64
		if err := tx.QueryRowContext(ctx, selectNow).Scan(&ms); err != nil {
			return err
		}
		parked, err := kr.large.stillParked(ctx, tx, limits.Rewritable(ctx))
		if err != nil {
			return err
		}
		highest := map[string]int64{} // by topic
		left := rules.Budget{Left: rules.ReadKeysBytes}
		for i, k := range keys {
			if err := kr.readKey(ctx, tx, parked, k, limit, ms, &left, &out[i]); err != nil {
				return err
			}
			if out[i].Open && parked.holds(k) {
				out[i].Open, out[i].Blocked = false, true
			}
			if n := len(out[i].Rows); n > 0 && k.Key != "" {
				highest[k.Topic] = max(highest[k.Topic], out[i].Rows[n-1].ID.Int())
			}
		}
		return kr.stopAtUnheld(ctx, tx, highest, out)
	})
	return out, kr.db.explain("read closed keys of outbox", err)
}

// readKey reads the held rows of one key. It stops reading at the bound, so a
// key with a million rows costs no more than one with limit.
func (kr *keyReader) readKey(ctx context.Context, tx transaction, parked parkedRows, k storeapi.Key, limit int, ms int64, left *rules.Budget, out *storeapi.KeyRead) error {
	*out = storeapi.KeyRead{Key: k, Open: true}
	far := kr.db.cfg.far(ctx, ms)
	query, args := selectKey, []any{k.Topic, k.Key}
	if k.Key == "" {
		query, args = selectKeyless, []any{k.Topic, ms, far}
	}
	rows, err := tx.QueryContext(ctx, kr.large.bounded(ctx, parked, query), args...)
	if err != nil {
		return err
	}
	defer rows.Close() //nolint:errcheck // Err tells
	for rows.Next() {
		out.Open = false
		if len(out.Rows) == limit { // The next row is not loaded, so More is set even if that row waits.
			out.More = true
			break
		}
		h, err := scanHeld(ctx, rows)
		if err != nil {
			return err
		}
		if parked.stops(k, h.ID.Int()) {
			out.Blocked = len(out.Rows) == 0
			break
		}
		if !h.state(ms, far).Admit(out, len(out.Rows), limit) {
			break
		}
		if !left.Take(int64(len(h.Payload))) {
			out.More = true
			break
		}
		out.Rows = append(out.Rows, h.Row)
	}
	if err := rows.Err(); err != nil || k.Key != "" || !out.Open {
		return err
	}
	var held int
	var retry sql.NullInt64
	err = tx.QueryRowContext(ctx, kr.large.bounded(ctx, parked, selectKeylessState), k.Topic).Scan(&held, &retry)
	out.Open, out.Blocked = held == 0, held > 0 && !retry.Valid
	if retry.Valid {
		out.Wait = limits.Wait(max(retry.Int64-ms, 1), time.Millisecond)
	}
	return err
}

// state returns what the row waits for at the time ms. A retry later than far counts as due.
func (h heldRow) state(ms, far int64) rules.Held {
	if h.held == storeapi.HeldRetry {
		return rules.Held{Wait: limits.Wait(rules.RetryWait(h.retryAt-ms, far-ms), time.Millisecond)}
	}
	return rules.Held{Blocked: h.held == storeapi.HeldBlocked, Behind: h.held == storeapi.HeldBehind}
}

// stopAtUnheld cuts each key before its lowest row that is not held. One look
// per topic serves all keys: key by key it would pass over the rows in flight
// once for each.
func (kr *keyReader) stopAtUnheld(ctx context.Context, tx transaction, highest map[string]int64, out []storeapi.KeyRead) error {
	for topic, id := range highest {
		lowest, err := kr.unheld(ctx, tx, topic, id)
		if err != nil {
			return err
		}
		for i := range out {
			bound, ok := lowest[out[i].Key.Key]
			if !ok || out[i].Topic != topic || out[i].Key.Key == "" {
				continue
			}
			for n, row := range out[i].Rows {
				if row.ID.Int() > bound {
					out[i].Rows, out[i].More = out[i].Rows[:n], true
					break
				}
			}
		}
	}
	return nil
}

// unheld returns the lowest row that is not held of each key of a topic, as
// far as there is one up to the given id.
func (kr *keyReader) unheld(ctx context.Context, tx transaction, topic string, upTo int64) (map[string]int64, error) {
	lowest := map[string]int64{}
	var key string
	var id int64
	err := sqldialect.ForEachRow(ctx, tx, kr.db.sql(selectUnheld), []any{topic, upTo}, []any{&key, &id}, func() { lowest[key] = id })
	return lowest, err
}

// keysLooked is how many closed keys one HeldKeys looks at.
const keysLooked = 20000

// HeldKeys implements [storeapi.Store].
func (kr *keyReader) HeldKeys(ctx context.Context, after storeapi.Key, limit int) (keys []storeapi.Key, next storeapi.Key, err error) {
	err = kr.db.read(ctx, func(tx transaction) error {
		var ms int64
		if err := tx.QueryRowContext(ctx, selectNow).Scan(&ms); err != nil {
			return err
		}
		parked, err := kr.large.stillParked(ctx, tx, limits.Rewritable(ctx))
		if err != nil {
			return err
		}
		keys, next = nil, storeapi.Key{}
		args := []any{after.Topic, after.Key, limit, ms, kr.db.cfg.far(ctx, ms), keysLooked}
		var k storeapi.Key
		var ready, last bool
		err = sqldialect.ForEachRow(ctx, tx, kr.db.sql(selectHeldKeys), args, []any{&k.Topic, &k.Key, &ready, &last}, func() {
			if ready {
				keys = append(keys, k)
			}
			if last {
				next = k
			}
		})
		if err != nil {
			return err
		}
		keys, err = kr.large.withoutParkedKeys(ctx, tx, parked, keys)
		return err
	})
	return keys, next, kr.db.explain("list closed keys of outbox", err)
}
