package postgres

import (
	"context"
	"errors"

	"github.com/postrider/postrider/store/internal/branches"
)

// WaitingBranches implements storeapi.Splitter.
func (s *Store) WaitingBranches(ctx context.Context, topic string) ([]string, error) {
	var stored []string
	look := s.splitter.topicsOfCopies([]string{topic}, &stored)
	err := s.db.converse(ctx, settleSettings, nil, func(send sender) error { return send(look, commit) })
	return branches.Others(topic, nil, stored), wrap("look for copies", err)
}

// WaitingBranches implements storeapi.Splitter. A schema that is gone has no copies.
func (s *Schemas) WaitingBranches(ctx context.Context, topic string) (names []string, err error) {
	err = s.inSchemaOf(ctx, topic, func(_ *tenant, store *Store, topic string) (err error) {
		names, err = store.WaitingBranches(ctx, topic)
		return err
	})
	if errors.Is(err, errNoOutbox) {
		return nil, nil
	}
	return names, err
}
