package session

import (
	"context"
	"errors"
	"fmt"

	"github.com/postrider/postrider/broker/aws/internal/resource"
	"github.com/postrider/postrider/relay"
)

// Inspector returns the findings about the destination at an address.
type Inspector[C any] func(ctx context.Context, l *Link[C], address string) ([]relay.Finding, error)

// Check is a broker's Check. It inspects the addresses that events went to. If there are none,
// it calls list to see whether the service answers.
func (s *Session[C]) Check(ctx context.Context, addresses []string, inspect Inspector[C], list func(C) (any, error)) ([]relay.Finding, error) {
	l, err := s.Link(ctx)
	if err != nil {
		return nil, err
	}
	if len(addresses) == 0 {
		if _, err := list(l.Client); err != nil && !Denied(err) { // publishing needs no such permission
			return nil, fmt.Errorf("list the destinations of %s: %w", s.service.Name, s.Failed(ctx, l, 1, err))
		}
	}
	var found []relay.Finding
	for _, address := range addresses {
		of, err := inspect(ctx, l, address)
		if err != nil {
			return nil, err
		}
		found = append(found, of...)
	}
	return found, nil
}

// CheckResource is CheckDestination for a service where only an event shows whether the relay
// may write. A resource without findings therefore gives [errors.ErrUnsupported].
func (s *Session[C]) CheckResource(ctx context.Context, kind resource.Kind, destination string, inspect Inspector[C]) ([]relay.Finding, error) {
	l, err := s.Link(ctx)
	if err != nil {
		return nil, err
	}
	address, err := kind.Resolve(destination, l.Region, s.cfg.Account)
	if err != nil {
		return []relay.Finding{{Problem: err.Error(), Hint: relay.HintOf(err)}}, nil
	}
	found, err := inspect(ctx, l, address)
	if err == nil && len(found) == 0 {
		return nil, errors.ErrUnsupported
	}
	return found, err
}
