package mysql

import (
	"context"

	"github.com/postrider/postrider/store/internal/branches"
)

// WaitingBranches implements storeapi.Splitter.
func (s *Store) WaitingBranches(ctx context.Context, topic string) ([]string, error) {
	var stored []string
	err := s.splitter.transact(ctx, func(ctx context.Context, c *conn) (err error) {
		stored, err = s.splitter.topicsOfCopies(ctx, c, []string{topic})
		return err
	})
	return branches.Others(topic, nil, stored), wrap("look for copies", err)
}
