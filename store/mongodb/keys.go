package mongodb

import (
	"context"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/store/internal/horizon"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/rules"
)

// heldFields are the fields of the index of held rows.
var heldFields = []string{"topic", "key", "seq", "held", "retry_at"}

// heldPage is how many more held rows a query reads than one key needs. More would waste work on
// keys with many rows, and fewer would take more queries for keys with few.
const heldPage = 128

// ordered sorts keys, and removes the repeated and the empty ones.
func ordered(keys []storeapi.Key) []storeapi.Key {
	keys = slices.DeleteFunc(keys, func(k storeapi.Key) bool { return k.Key == "" })
	slices.SortFunc(keys, rules.CompareKeys)
	return slices.Compact(keys)
}

// firstHeld returns the lowest n held rows of each of the ordered keys.
func firstHeld(ctx context.Context, db *mongobase.DB, keys []storeapi.Key, n int) (map[storeapi.Key][]mongobase.Event, error) {
	held := map[storeapi.Key][]mongobase.Event{}
	// A query for several topics can also find keys that were not asked for. After a full page,
	// the next query is therefore for the rest of one topic, which is exact.
	for oneTopic := false; len(keys) > 0; {
		asked := keys[:min(len(keys), keysPerQuery)]
		if end := slices.IndexFunc(asked, func(k storeapi.Key) bool { return k.Topic != keys[0].Topic }); oneTopic && end >= 0 {
			asked = keys[:end]
		}
		page, err := query{mongobase.IndexHeld, and(mongobase.Held(), among(asked)), n + heldPage}.fields(ctx, db, heldFields...)
		if err != nil {
			return nil, err
		}
		for _, e := range page {
			if _, ok := slices.BinarySearchFunc(asked, e.Key, rules.CompareKeys); ok && len(held[e.Key]) < n {
				held[e.Key] = append(held[e.Key], e)
			}
		}
		if len(page) < n+heldPage {
			keys, oneTopic = keys[len(asked):], false
			continue
		}
		last := page[len(page)-1].Key
		done, found := slices.BinarySearchFunc(asked, last, rules.CompareKeys)
		if found && len(held[last]) == n {
			done++
		} else {
			delete(held, last)
		}
		keys = keys[done:]
		oneTopic = len(keys) > 0 && keys[0].Topic == last.Topic
	}
	return held, nil
}

// keyReader reads held rows in one snapshot.
type keyReader struct {
	db      *mongobase.DB
	now     time.Time
	longest time.Duration
}

func (s *Store) readHeld(ctx context.Context, what string, f func(context.Context, keyReader) error) error {
	return s.read(ctx, what, func(ctx context.Context, db *mongobase.DB) error {
		now, err := readClock(ctx, db)
		if err != nil {
			return err
		}
		return f(ctx, keyReader{db, now, limits.LongestWait(ctx, s.db.cfg.MaxBackoff)})
	})
}

func (r keyReader) state(e *mongobase.Event) rules.Held {
	h := rules.Held{Blocked: e.Held == storeapi.HeldBlocked, Behind: e.Held == storeapi.HeldBehind}
	if e.Held == storeapi.HeldRetry {
		h.Wait = rules.RetryWait(e.Retry.Sub(r.now), r.longest)
	}
	return h
}

// ReadKeys implements storeapi.Store.
func (s *Store) ReadKeys(ctx context.Context, keys []storeapi.Key, limit int) (reads []storeapi.KeyRead, err error) {
	err = s.readHeld(ctx, "read keys", func(ctx context.Context, r keyReader) (err error) {
		reads, err = r.read(ctx, s.floorer.ifWanted(ctx, r.db), keys, limit)
		return err
	})
	return reads, err
}

func (r keyReader) read(ctx context.Context, floors *horizon.Floors, keys []storeapi.Key, limit int) ([]storeapi.KeyRead, error) {
	held, err := firstHeld(ctx, r.db, ordered(slices.Clone(keys)), limit+1)
	if err != nil {
		return nil, err
	}
	unheld, err := r.firstUnheld(ctx, floors, held)
	if err != nil {
		return nil, err
	}
	reads, admitted := make([]storeapi.KeyRead, len(keys)), make([][]storeapi.RowID, len(keys))
	for i, k := range keys {
		if reads[i].Key = k; k.Key == "" {
			if admitted[i], err = r.keyless(ctx, &reads[i], limit); err != nil {
				return nil, err
			}
			continue
		}
		reads[i].Open = len(held[k]) == 0
		for n, e := range held[k] {
			state := r.state(&e)
			first, some := unheld[k]
			if state.BehindUnheld = some && first.Lo < e.ID.Lo; !state.Admit(&reads[i], n, limit) {
				break
			}
			admitted[i] = append(admitted[i], e.ID)
		}
	}
	return reads, r.load(ctx, reads, admitted)
}

// firstUnheld returns the lowest ready row of each key, if it can lie before one of the held rows.
func (r keyReader) firstUnheld(ctx context.Context, floors *horizon.Floors, held map[storeapi.Key][]mongobase.Event) (map[storeapi.Key]storeapi.RowID, error) {
	var keys []storeapi.Key
	var highest storeapi.RowID
	for k, events := range held {
		if !r.state(&events[0]).Waits() {
			keys, highest.Lo = append(keys, k), max(highest.Lo, events[len(events)-1].ID.Lo)
		}
	}
	if len(keys) == 0 {
		return nil, nil //nolint:nilnil // an empty map
	}
	return firstReady(ctx, r.db, floors, ordered(keys), highest)
}

// firstReady returns the lowest ready row below an id of each of the ordered keys. floors may be nil.
func firstReady(ctx context.Context, db *mongobase.DB, floors *horizon.Floors, keys []storeapi.Key, highest storeapi.RowID) (map[storeapi.Key]storeapi.RowID, error) {
	filter := and(ready(), among(keys))
	seq := bson.M{"$lt": mongobase.SeqOf(highest)}
	index := aboveFloors(floors, keys, seq)
	filter["seq"] = seq
	cursor, err := db.Outbox.Aggregate(ctx, bson.A{
		bson.M{"$match": filter},
		bson.M{"$group": bson.M{"_id": bson.M{"topic": "$topic", "key": "$key"}, "seq": bson.M{"$min": "$seq"}}},
		bson.M{"$project": bson.M{"topic": "$_id.topic", "key": "$_id.key", "seq": 1}},
	}, options.Aggregate().SetHint(index))
	first := map[storeapi.Key]storeapi.RowID{}
	err = each(ctx, cursor, err, func(doc bson.Raw) bool {
		e := mongobase.Decode(doc)
		first[e.Key] = e.ID
		return true
	})
	return first, err
}

// dueKeyless is the query for the held rows without a key that may be sent.
func (r keyReader) dueKeyless(topic string, limit int) query {
	return query{mongobase.IndexHeld, bson.M{
		"topic": topic, "key": "", "held": bson.M{"$exists": true, "$in": bson.A{storeapi.HeldRetry, storeapi.HeldBehind}},
		"$or": bson.A{bson.M{"retry_at": bson.M{"$not": bson.M{"$gt": r.now}}}, bson.M{"retry_at": bson.M{"$gt": r.now.Add(r.longest)}}},
	}, limit}
}

// keyless returns the rows without a key that may be sent. If there are none, it says why in read.
func (r keyReader) keyless(ctx context.Context, read *storeapi.KeyRead, limit int) (ids []storeapi.RowID, err error) {
	due, err := r.dueKeyless(read.Topic, limit+1).fields(ctx, r.db, "seq")
	if read.More = len(due) > limit; err != nil || len(due) > 0 {
		for _, e := range due[:min(len(due), limit)] {
			ids = append(ids, e.ID)
		}
		return ids, err
	}
	all := query{mongobase.IndexHeld, and(mongobase.Held(), bson.M{"topic": read.Topic, "key": ""}), 1}
	waiting := and(all.filter, bson.M{"retry_at": bson.M{"$gt": r.now}})
	next, err := decodeAll(ctx, r.db, waiting, all.options().SetSort(mongobase.Ascending("retry_at")), "retry_at")
	if err != nil {
		return nil, err
	}
	if len(next) > 0 {
		read.Wait = min(next[0].Retry.Sub(r.now), limits.LongestNext)
		return nil, nil
	}
	read.Blocked, err = all.exists(ctx, r.db)
	read.Open = !read.Blocked
	return nil, err
}

// load fills in the admitted rows, the oldest first, as far as their payloads fit.
func (r keyReader) load(ctx context.Context, reads []storeapi.KeyRead, admitted [][]storeapi.RowID) error {
	all := slices.Concat(admitted...)
	if len(all) == 0 {
		return nil
	}
	loaded, budget := make(map[storeapi.RowID]storeapi.Row, len(all)), rules.Budget{Left: rules.ReadKeysBytes}
	err := bySeq(all).load(ctx, r.db, func(row *storeapi.Row) bool {
		fits := budget.Take(int64(len(row.Payload)))
		if fits {
			loaded[row.ID] = *row
		}
		return fits
	})
	for i, ids := range admitted {
		for _, id := range ids {
			row, ok := loaded[id]
			if !ok {
				reads[i].More = true
				break
			}
			reads[i].Rows = append(reads[i].Rows, row)
		}
	}
	return err
}

// heldQueries bounds the pages of one call of HeldKeys.
const heldQueries = 32

// HeldKeys implements storeapi.Store.
func (s *Store) HeldKeys(ctx context.Context, after storeapi.Key, limit int) (keys []storeapi.Key, next storeapi.Key, err error) {
	err = s.readHeld(ctx, "held keys", func(ctx context.Context, r keyReader) (err error) {
		keys, next, err = r.orphans(ctx, after, limit)
		return err
	})
	return keys, next, err
}

func (r keyReader) orphans(ctx context.Context, after storeapi.Key, limit int) (keys []storeapi.Key, next storeapi.Key, err error) {
	for range heldQueries {
		q := query{mongobase.IndexHeld, mongobase.Held(), heldPage}
		from := mongobase.Ascending(heldFields...)
		for i, value := range []any{after.Topic, after.Key, bson.MaxKey{}, bson.MaxKey{}, bson.MaxKey{}} {
			from[i].Value = value
		}
		page, err := decodeAll(ctx, r.db, q.filter, q.options().SetMin(from), heldFields...)
		if err != nil {
			return nil, storeapi.Key{}, err
		}
		for _, head := range page {
			if rules.CompareKeys(head.Key, after) <= 0 {
				continue
			}
			if len(keys) >= limit {
				return keys, after, nil
			}
			due := !r.state(&head).Waits()
			if after = head.Key; after.Key == "" && !due {
				if due, err = r.dueKeyless(after.Topic, 1).exists(ctx, r.db); err != nil {
					return nil, storeapi.Key{}, err
				}
			}
			if due {
				keys = append(keys, after)
			}
		}
		if len(page) < heldPage {
			return keys, storeapi.Key{}, nil
		}
	}
	return keys, after, nil
}
