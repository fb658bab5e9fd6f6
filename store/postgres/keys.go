package postgres

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/store/internal/horizon"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/rules"
)

// readKeysSettings: as fetchSettings, but hash joins are wanted: the keys of a
// batch against the front of the queue.
var readKeysSettings = []setting{
	{"enable_seqscan", "off"},
	{"enable_bitmapscan", "off"},
	{"enable_nestloop", "on"},
	{"enable_mergejoin", "off"},
	{"enable_sort", "off"},
	{"max_parallel_workers_per_gather", "0"},
	{"jit", "off"},
	{"work_mem", "16MB"},
}

// ReadKeys implements storeapi.Store.
func (s *Store) ReadKeys(ctx context.Context, keys []storeapi.Key, limit int) ([]storeapi.KeyRead, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	open := s.db.opened.Load()
	if open == nil {
		return nil, errNotOpen
	}
	out := make([]storeapi.KeyRead, len(keys))
	allowed := make([]int, len(keys)) // rows before the bytes ran out
	d := open.decoder()
	read := func(v [][]byte) error {
		place := int(int4Value(v[1])) - 1
		if place < 0 || place >= len(out) {
			return errResult
		}
		k := &out[place]
		if int4Value(v[0]) == 1 {
			if len(k.Rows) == 0 {
				k.Behind = boolValue(v[3])
			}
			k.Rows = append(k.Rows, storeapi.Row{})
			return d.row(v[7:], &k.Rows[len(k.Rows)-1])
		}
		allowed[place] = int(int4Value(v[2]))
		k.Open, k.Blocked = boolValue(v[3]), boolValue(v[4])
		k.Wait = limits.Wait(int8Value(v[5]), time.Microsecond)
		k.More = boolValue(v[6])
		return nil
	}
	err := s.fetcher.readAbove(ctx, readKeysSettings, s.fetcher.inUse.Load().ForKeys(keys), func(floors *horizon.Floors) statement {
		for i, k := range keys {
			out[i] = storeapi.KeyRead{Key: k}
		}
		st := s.readKeysStatement(ctx, floors, keys, limit)
		st.fields, st.row = eventFields(7), read
		return st
	})
	if err != nil {
		return nil, wrap("read closed keys", err)
	}
	most := 0
	for i := range out {
		k := &out[i]
		most = max(most, len(k.Rows))
		if err := ascending(k.Rows); err != nil {
			return nil, wrap("read closed keys", err)
		}
		if len(k.Rows) < allowed[i] {
			k.More = true
		}
		if k.Open {
			k.Blocked = false
		}
		if k.Key.Key == "" && len(k.Rows) > 0 {
			k.Wait = 0
		}
	}
	s.fetcher.heldRead.Add(int64(most))
	return out, nil
}

func (s *Store) readKeysStatement(ctx context.Context, floors *horizon.Floors, keys []storeapi.Key, limit int) statement {
	return statement{sql: s.db.sql.readKeys, params: append([]param{
		textArray(len(keys), func(i int) string { return keys[i].Topic }),
		textArray(len(keys), func(i int) string { return keys[i].Key }),
		int4Param(int32(min(max(limit, 1), 1<<20))),
		s.db.cfg.longestWait(ctx),
		int8Param(rules.ReadKeysBytes),
		rowBytes(ctx),
		int8Array(len(keys), func(i int) int64 { return floors.Of(keys[i].Topic) }),
	}, s.fetcher.held.Load().under(floors).params()...)}
}

// keysLooked is how many closed keys one HeldKeys looks at.
const keysLooked = 20000

// HeldKeys implements storeapi.Store.
func (s *Store) HeldKeys(ctx context.Context, after storeapi.Key, limit int) (keys []storeapi.Key, next storeapi.Key, err error) {
	if s.db.opened.Load() == nil {
		return nil, storeapi.Key{}, errNotOpen
	}
	st := statement{
		sql: s.db.sql.heldKeys,
		params: []param{
			textParam(after.Topic), textParam(after.Key),
			int4Param(int32(min(max(limit, 1), 1<<20))), s.db.cfg.longestWait(ctx), int4Param(keysLooked),
		},
		row: func(v [][]byte) error {
			k := storeapi.Key{Topic: string(v[0]), Key: string(v[1])}
			if boolValue(v[2]) {
				keys = append(keys, k)
			}
			if boolValue(v[3]) {
				next = k
			}
			return nil
		},
	}
	if err := s.db.run(ctx, fetchSettings, st); err != nil {
		return nil, storeapi.Key{}, wrap("list closed keys", err)
	}
	return keys, next, nil
}
