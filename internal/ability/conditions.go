package ability

import "context"

// ConditionStore is the part of a store that keeps a text with the conditions of each topic's
// branches. In a store of many schemas, the topics of one call must be of one schema.
type ConditionStore interface {
	// Conditions leaves out the topics that have no text.
	Conditions(ctx context.Context, topics []string) (map[string]string, error)
	// SetConditions gives some topics the same text, or none for "". It may pass over a topic
	// that has no record of branches.
	SetConditions(ctx context.Context, topics []string, text string) error
}

// BranchConditions is embedded by such a store, as [RowLocks] is.
type BranchConditions struct{ conditionStore ConditionStore }

// BranchConditionsIn returns what the store embeds.
func BranchConditionsIn(s ConditionStore) BranchConditions { return BranchConditions{s} }

func (b BranchConditions) storesConditions() ConditionStore { return b.conditionStore }

// ConditionStoreOf returns that part of a store, or nil.
func ConditionStoreOf(store any) ConditionStore {
	if s, ok := store.(interface{ storesConditions() ConditionStore }); ok {
		return s.storesConditions()
	}
	return nil
}
