package storeapi

import (
	"context"
)

// Conditions is what is stored of a topic's branches beside their record.
type Conditions struct {
	// Text has the conditions of each branch.
	Text string
	// Retired lists, with commas, the branches that an operator has retired while relays had them.
	// Those relays keep them retired. A name counts only while the record calls it retired too.
	Retired string
}

// ConditionStore is the part of a store that keeps each topic's [Conditions]. In a store of many
// schemas, the topics of one call must be of one schema.
type ConditionStore interface {
	// Conditions leaves out the topics that have none. It finds none if the table is missing or denied.
	Conditions(ctx context.Context, topics []string) (map[string]Conditions, error)
	// SetConditions gives some topics the same value, or none for the zero value. It may pass over
	// a topic that has no record of branches.
	SetConditions(ctx context.Context, topics []string, c Conditions) error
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
