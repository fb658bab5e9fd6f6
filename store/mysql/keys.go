package mysql

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/store/internal/horizon"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/rules"
)

// A closed key is read by itself. What may be sent now are its held rows in order,
// up to the first that must wait: a blocked one, one whose retry is not due, or the
// lowest row of the key that is not held yet (another relay may just be sending it,
// and what follows must not pass it).
//
// Events without a key promise no order: each of them is a head, and one that waits
// stops no other.
//
// The first round trip looks at the rows without their payloads, and which of them
// may go is decided here; the second reads those. Both see one snapshot.

const (
	// keysLooked is how many closed keys one HeldKeys looks at.
	keysLooked = 20000
	// keysPerStatement is how many of them one statement reads.
	keysPerStatement = 500
)

// keyReader reads the keys that have held events.
type keyReader struct {
	db      *client
	floorer *floorer
}

// heldRow is what the first round trip says of a row.
type heldRow struct {
	id, bytes int64
	rules.Held
}

// ReadKeys implements storeapi.Store.
func (s *Store) ReadKeys(ctx context.Context, keys []storeapi.Key, limit int) (out []storeapi.KeyRead, err error) {
	err = s.floorer.read(s.floorer.inUse.Load().ForKeys(keys), func(floors *horizon.Floors) (err error) {
		out, err = s.keys.read(ctx, floors, keys, limit)
		return err
	})
	return out, err
}

func (kr *keyReader) read(ctx context.Context, floors *horizon.Floors, keys []storeapi.Key, limit int) ([]storeapi.KeyRead, error) {
	if kr.db.opened.Load() == nil {
		return nil, errNotOpen
	}
	if len(keys) == 0 {
		return nil, nil
	}
	out := make([]storeapi.KeyRead, len(keys))
	held := make([][]heldRow, len(keys))
	err := kr.db.bounded(ctx, work, func(ctx context.Context, c *conn) error {
		if err := kr.lookAtKeys(ctx, c, keys, limit, held, out); err != nil {
			return err
		}
		unheld, err := kr.unheld(ctx, c, floors, keys, held)
		if err != nil {
			return err
		}
		left := rules.Budget{Left: rules.ReadKeysBytes}
		chosen := map[int64]int{} // id → place in keys
		for i, k := range keys {
			if k.Key != "" {
				out[i].Open = len(held[i]) == 0
			}
			front := unheld[k]
			for n, h := range held[i] {
				h.BehindUnheld = front > 0 && h.id > front
				if !h.Admit(&out[i], n, limit) {
					break
				}
				if !left.Take(h.bytes) {
					out[i].More = true
					break
				}
				chosen[h.id] = i
			}
		}
		return kr.readChosen(ctx, c, chosen, out)
	})
	if err != nil {
		return nil, wrap("read keys", err)
	}
	return out, nil
}

// lookAtKeys reads the held rows of each key, one more than may be returned.
func (kr *keyReader) lookAtKeys(ctx context.Context, c *conn, keys []storeapi.Key, limit int, held [][]heldRow, out []storeapi.KeyRead) error {
	var statements []string
	var readers []func(row) error
	rowBytes, longest := storeapi.LimitsOf(ctx).RowBytes, kr.db.cfg.longestWait(ctx)
	for i, k := range keys {
		out[i] = storeapi.KeyRead{Key: k}
		read := func(v row) error {
			h := heldRow{id: integer(v[0]), bytes: integer(v[3]), Held: rules.Held{Behind: integer(v[4]) != 0}}
			if h.bytes > rowBytes {
				h.bytes = 0 // it is not loaded
			}
			h.Blocked, h.Wait = integer(v[1]) != 0, limits.Wait(rules.RetryWait(integer(v[2]), longest), time.Microsecond)
			held[i] = append(held[i], h)
			return nil
		}
		if k.Key != "" {
			statements = append(statements, bind(kr.db.sql.heldRows, bytesValue(k.Topic), bytesValue(k.Key), limit+1))
			readers = append(readers, read)
			continue
		}
		statements = append(statements, bind(kr.db.sql.keyless, bytesValue(k.Topic), longest, limit+1),
			bind(kr.db.sql.keylessState, bytesValue(k.Topic)))
		readers = append(readers, read, func(v row) error {
			out[i].Open = integer(v[0]) == 0
			if len(held[i]) == 0 {
				out[i].Blocked = !out[i].Open && v[1] == nil
				out[i].Wait = limits.Wait(integer(v[1]), time.Microsecond)
			}
			return nil
		})
	}
	return c.query(ctx, beginRead+strings.Join(statements, ";"), readers...)
}

// unheld returns, of the keys that have one in front of a held row, the lowest row
// that is not held.
func (kr *keyReader) unheld(ctx context.Context, c *conn, floors *horizon.Floors, keys []storeapi.Key, held [][]heldRow) (map[storeapi.Key]int64, error) {
	highest, names, heads := map[string]int64{}, map[string][]string{}, map[storeapi.Key]int64{}
	for i, k := range keys {
		if n := len(held[i]); n > 0 && k.Key != "" {
			highest[k.Topic] = max(highest[k.Topic], held[i][n-1].id)
			names[k.Topic] = append(names[k.Topic], k.Key)
			heads[k] = held[i][0].id
		}
	}
	found := map[storeapi.Key]int64{}
	if floors != nil && len(heads) > 0 {
		check := kr.floorer.checkKeys(floors, heads, found, "0")
		return found, c.query(ctx, check.text, check.read)
	}
	var statements []string
	var readers []func(row) error
	for topic, id := range highest {
		statements = append(statements, bind(kr.db.sql.unheld, bytesValue(topic), id, bytesList(names[topic])))
		readers = append(readers, func(v row) error {
			found[storeapi.Key{Topic: topic, Key: text(v[0])}] = integer(v[1])
			return nil
		})
	}
	if len(statements) == 0 {
		return found, nil
	}
	return found, c.query(ctx, strings.Join(statements, ";"), readers...)
}

// readChosen reads the rows that will be returned, and ends the snapshot.
func (kr *keyReader) readChosen(ctx context.Context, c *conn, chosen map[int64]int, out []storeapi.KeyRead) error {
	if len(chosen) == 0 {
		return c.query(ctx, "COMMIT")
	}
	ids := make([]int64, 0, len(chosen))
	for id := range chosen {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	d := newDecoder(ctx)
	return c.query(ctx, bind(within(ctx, kr.db.sql.chosen), intList(ids))+commit, func(v row) error {
		k := &out[chosen[integer(v[0])]]
		k.Rows = append(k.Rows, storeapi.Row{})
		return d.row(v, &k.Rows[len(k.Rows)-1])
	})
}

// HeldKeys implements storeapi.Store.
func (s *Store) HeldKeys(ctx context.Context, after storeapi.Key, limit int) (keys []storeapi.Key, next storeapi.Key, err error) {
	if s.db.opened.Load() == nil {
		return nil, storeapi.Key{}, errNotOpen
	}
	err = s.db.bounded(ctx, work, func(ctx context.Context, c *conn) error {
		if err := c.query(ctx, beginRead+"DO 0"); err != nil {
			return err
		}
		keys, next, err = s.keys.heldKeys(ctx, c, after, limit)
		if err != nil {
			return err
		}
		return c.query(ctx, "COMMIT")
	})
	if err != nil {
		return nil, storeapi.Key{}, wrap("held keys", err)
	}
	return keys, next, nil
}

// heldKeys reads the rest of the topic of after, and then the later topics together.
func (kr *keyReader) heldKeys(ctx context.Context, c *conn, after storeapi.Key, limit int) (keys []storeapi.Key, next storeapi.Key, err error) {
	longest := kr.db.cfg.longestWait(ctx)
	var sample []string
	if err := c.query(ctx, bind(kr.db.sql.heldTopics, keysPerStatement), readAll(&sample, text)); err != nil {
		return nil, storeapi.Key{}, err
	}
	for looked, inTopic := 0, after != (storeapi.Key{}); ; {
		where := bind("topic = ? AND held_key > ?", bytesValue(after.Topic), bytesValue(after.Key))
		if !inTopic {
			topics, err := kr.heldTopics(ctx, c, sample, after.Topic)
			if err != nil || len(topics) == 0 {
				return keys, storeapi.Key{}, err
			}
			where = bind("topic IN (?)", bytesList(topics))
		}
		ready := map[storeapi.Key]bool{}
		err := c.query(ctx, bind(kr.db.sql.heldKeys, longest, longest, rawSQL(where), keysPerStatement), func(v row) error {
			ready[storeapi.Key{Topic: text(v[0]), Key: text(v[1])}] = v[2] != nil
			return nil
		})
		if err != nil {
			return nil, storeapi.Key{}, err
		}
		for _, after = range slices.SortedFunc(maps.Keys(ready), rules.CompareKeys) {
			if ready[after] {
				keys = append(keys, after)
			}
			if looked++; looked >= keysLooked || len(keys) >= limit {
				return keys, after, nil
			}
		}
		full := len(ready) == keysPerStatement
		if !full && !inTopic {
			return keys, storeapi.Key{}, nil
		}
		inTopic = full
	}
}

// heldTopics returns the next topics that have held rows. It prefers a complete sample of those rows,
// because a search by topic passes the delivered rows that an old snapshot keeps.
func (kr *keyReader) heldTopics(ctx context.Context, c *conn, sample []string, after string) (topics []string, err error) {
	if len(sample) < keysPerStatement {
		topics = slices.Compact(slices.Sorted(slices.Values(sample)))
		return slices.DeleteFunc(topics, func(topic string) bool { return topic <= after }), nil
	}
	later := rawSQL(bind("t.topic > ?", bytesValue(after)))
	err = c.query(ctx, bind(kr.db.sql.wantedTopics, later, bytesList(nil), isHeld, keysPerStatement), readAll(&topics, text))
	return topics, err
}
