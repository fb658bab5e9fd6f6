package memory

import (
	"context"

	"github.com/postrider/postrider/internal/ability"
)

type branchConditions = ability.BranchConditions

// Conditions implements [ability.ConditionStore].
func (s bulk) Conditions(ctx context.Context, topics []string) (map[string]string, error) {
	return call(ctx, s.Store, "Conditions", func() (map[string]string, error) {
		found := map[string]string{}
		for _, topic := range topics {
			if text := s.tables.conditions[topic]; text != "" {
				found[topic] = text
			}
		}
		return found, nil
	})
}

// SetConditions implements [ability.ConditionStore].
func (s bulk) SetConditions(ctx context.Context, topics []string, text string) error {
	_, err := call(ctx, s.Store, "SetConditions", func() (none, error) {
		for _, topic := range topics {
			s.tables.conditions[topic] = text
		}
		return none{}, nil
	})
	return err
}
