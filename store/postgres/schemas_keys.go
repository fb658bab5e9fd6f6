package postgres

import (
	"context"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/rules"
)

// ReadKeys implements relay.Store. The keys of a schema that is down or gone wait.
func (s *Schemas) ReadKeys(ctx context.Context, keys []relay.Key, limit int) ([]relay.KeyRead, error) {
	out := make([]relay.KeyRead, len(keys))
	places, written := map[string][]int{}, map[string][]relay.Key{}
	for i, k := range keys {
		schema, topic := relay.SplitTopic(k.Topic)
		places[schema] = append(places[schema], i)
		written[schema] = append(written[schema], relay.Key{Topic: topic, Key: k.Key})
		out[i] = relay.KeyRead{Key: k, Wait: firstRest}
	}
	var bytes int64
	for schema, places := range places {
		t, first := s.tenant(schema), bytes == 0
		var reads []relay.KeyRead
		if bytes <= rules.ReadKeysBytes {
			_, err := s.use(ctx, t, func(store *Store) (err error) {
				reads, err = store.ReadKeys(ctx, written[schema], limit)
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
				out[i] = relay.KeyRead{Key: keys[i], More: true}
			}
		}
	}
	return out, nil
}

// HeldKeys implements relay.Store, schema by schema. A topic that is a schema's prefix
// alone stands for the beginning of that schema.
func (s *Schemas) HeldKeys(ctx context.Context, after relay.Key, limit int) (keys []relay.Key, next relay.Key, err error) {
	noted := notes{}
	if err := s.hub.db.run(ctx, fetchSettings, s.readNotes(noted, true)); err != nil {
		return nil, relay.Key{}, wrap("list closed keys", err)
	}
	from, topic := relay.SplitTopic(after.Topic)
	for i, t := range s.where(func(t *tenant) bool { return noted[t.schema] != "" && t.schema >= from }) {
		if i == tenantsPerCall || len(keys) >= max(limit, 1) {
			return keys, relay.Key{Topic: t.prefix}, nil
		}
		var start relay.Key
		if t.schema == from {
			start = relay.Key{Topic: topic, Key: after.Key}
		}
		_, err := s.use(ctx, t, func(store *Store) error {
			some, last, err := store.HeldKeys(ctx, start, limit-len(keys))
			keys, next = append(keys, t.qualifyKeys(some)...), last
			return err
		})
		if err != nil {
			return nil, relay.Key{}, err
		}
		if next != (relay.Key{}) {
			return keys, relay.Key{Topic: t.prefix + next.Topic, Key: next.Key}, nil
		}
	}
	return keys, relay.Key{}, nil
}
