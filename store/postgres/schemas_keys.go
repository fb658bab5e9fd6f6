package postgres

import (
	"context"
	"slices"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/store/internal/rules"
)

// ReadKeys implements storeapi.Store. The keys of a schema that is down or gone wait.
func (s *Schemas) ReadKeys(ctx context.Context, keys []storeapi.Key, limit int) ([]storeapi.KeyRead, error) {
	out := make([]storeapi.KeyRead, len(keys))
	places, written := map[string][]int{}, map[string][]storeapi.Key{}
	for i, k := range keys {
		schema, topic := naming.SplitTopic(k.Topic)
		places[schema] = append(places[schema], i)
		written[schema] = append(written[schema], storeapi.Key{Topic: topic, Key: k.Key})
		out[i] = storeapi.KeyRead{Key: k, Wait: firstRest}
	}
	var bytes int64
	for schema, places := range places {
		t, first := s.tenant(schema), bytes == 0
		var reads []storeapi.KeyRead
		if bytes <= rules.ReadKeysBytes {
			_, err := s.use(ctx, t, func(store *Store) (err error) {
				reads, err = s.readKeysOf(ctx, t, store, written[schema], limit)
				return err
			})
			if err != nil {
				return nil, err
			}
		}
		for i, read := range reads {
			bytes += sizeOf(read.Rows)
			read.Key, read.Rows = keys[places[i]], t.qualify(read.Rows)
			out[places[i]] = read
		}
		if bytes > rules.ReadKeysBytes && !first {
			for _, i := range places {
				out[i] = storeapi.KeyRead{Key: keys[i], More: true}
			}
		}
	}
	return out, nil
}

// readKeysOf keeps a tenant's rows back while it has a pause or a record that no fetch has told.
// A fetch visits only some tenants, so the relay could otherwise send what is paused.
func (s *Schemas) readKeysOf(ctx context.Context, t *tenant, store *Store, keys []storeapi.Key, limit int) ([]storeapi.KeyRead, error) {
	var told, controls []storeapi.Control
	s.locked(func() { told = t.told })
	reads, err := store.ReadKeys(ctx, keys, limit)
	if err != nil || !slices.ContainsFunc(reads, func(r storeapi.KeyRead) bool { return len(r.Rows) > 0 }) {
		return reads, err
	}
	err = store.db.run(ctx, fetchSettings, statement{sql: store.db.cfg.expand(queryControlNames), row: func(v [][]byte) error {
		controls = append(controls, storeapi.Control{Kind: string(v[0]), Name: string(v[1])})
		return nil
	}})
	if err != nil {
		return nil, wrap("read keys", err)
	}
	if includes(told, t.ownControls(s.cfg.Hub, controls)) {
		return reads, nil
	}
	s.locked(func() { t.untold = true })
	for i, k := range keys {
		reads[i] = storeapi.KeyRead{Key: k, More: true}
	}
	return reads, nil
}

// queryControlNames lists the controls that a fetch would.
//
// Index: none, the table is small. Locks: ACCESS SHARE.
const queryControlNames = `SELECT c.kind, c.name FROM ` + toldControls

// includes reports whether all has a control of the same kind and name for each of some.
func includes(all, some []storeapi.Control) bool {
	has := make(map[[2]string]bool, len(all))
	for _, c := range all {
		has[[2]string{c.Kind, c.Name}] = true
	}
	return !slices.ContainsFunc(some, func(c storeapi.Control) bool { return !has[[2]string{c.Kind, c.Name}] })
}

// HeldKeys implements storeapi.Store, schema by schema. A topic that is a schema's prefix
// alone stands for the beginning of that schema.
func (s *Schemas) HeldKeys(ctx context.Context, after storeapi.Key, limit int) (keys []storeapi.Key, next storeapi.Key, err error) {
	noted := notes{}
	if err := s.hub.db.run(ctx, fetchSettings, s.readNotes(noted, true)); err != nil {
		return nil, storeapi.Key{}, wrap("list closed keys", err)
	}
	from, topic := naming.SplitTopic(after.Topic)
	for i, t := range s.where(func(t *tenant) bool { return noted[t.schema] != "" && t.schema >= from }) {
		if i == tenantsPerCall || len(keys) >= max(limit, 1) {
			return keys, storeapi.Key{Topic: t.prefix}, nil
		}
		var start storeapi.Key
		if t.schema == from {
			start = storeapi.Key{Topic: topic, Key: after.Key}
		}
		_, err := s.use(ctx, t, func(store *Store) error {
			some, last, err := store.HeldKeys(ctx, start, limit-len(keys))
			keys, next = append(keys, t.qualifyKeys(some)...), last
			return err
		})
		if err != nil {
			return nil, storeapi.Key{}, err
		}
		if next != (storeapi.Key{}) {
			return keys, storeapi.Key{Topic: t.prefix + next.Topic, Key: next.Key}, nil
		}
	}
	return keys, storeapi.Key{}, nil
}
