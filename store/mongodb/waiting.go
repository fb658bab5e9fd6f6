package mongodb

import (
	"context"

	"github.com/postrider/postrider/internal/mongo/mongobase"
	"github.com/postrider/postrider/store/internal/branches"
)

// WaitingBranches implements storeapi.Splitter.
func (s *Store) WaitingBranches(ctx context.Context, topic string) ([]string, error) {
	var stored []string
	err := s.db.run(ctx, "look for copies", func(ctx context.Context, db *mongobase.DB) error {
		return db.Transact(ctx, func(ctx context.Context) (err error) { // a copy that becomes held moves to another index
			stored, err = splitter{db}.topicsOfCopies(ctx, []string{topic})
			return err
		})
	})
	return branches.Others(topic, nil, stored), err
}
