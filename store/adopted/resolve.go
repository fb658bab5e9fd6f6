package adopted

import (
	"context"
	"errors"
	"slices"

	"github.com/postrider/postrider/relay"
)

// uuidResolver is what the store of our tables offers beside [relay.Resolver], for
// tables whose ids are uuids.
type uuidResolver interface {
	ResolveUUIDs(ctx context.Context, query string, ids []relay.RowID, row func(relay.RowID, []byte) error) (string, error)
}

var _ relay.Resolver = (*Store)(nil)

// Resolve implements relay.Resolver, over the connections of Config.Own.
func (s *Store) Resolve(ctx context.Context, query string, ids []relay.RowID, row func(relay.RowID, []byte) error) (string, error) {
	sh, err := s.open()
	if err != nil {
		return "", err
	}
	own, ints := s.cfg.Own.(relay.Resolver)
	byUUID, uuids := s.cfg.Own.(uuidResolver)
	// The row of a replayed event is gone, and the query could not name a hashed id.
	ids = slices.DeleteFunc(slices.Clone(ids), isReplay)
	switch {
	case slices.ContainsFunc(sh.id.spellAll(ids), sh.id.hashed):
		return "", relay.Misconfigured(relay.Hint(errors.New("resolve needs ids that are integers or uuids"), "send the payload that is in the table"))
	case !sh.id.integers() && uuids:
		return byUUID.ResolveUUIDs(ctx, query, ids, row)
	case sh.id.integers() && ints:
		return own.Resolve(ctx, query, ids, row)
	}
	return "", relay.Hint(errNoResolve, "send the payload that is in the table")
}
