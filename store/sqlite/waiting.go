package sqlite

import (
	"context"

	"github.com/postrider/postrider/store/internal/branches"
)

// WaitingBranches implements storeapi.Splitter.
func (s *Store) WaitingBranches(ctx context.Context, topic string) ([]string, error) {
	var stored []string
	above, below := branches.Range(topic)
	err := s.db.read(ctx, func(tx transaction) (err error) {
		stored, err = readStrings(ctx, tx, s.db.sql(selectTopicsBetween), above, below)
		return err
	})
	return branches.Others(topic, nil, stored), s.db.explain("look for copies in outbox", err)
}
