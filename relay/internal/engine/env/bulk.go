package env

import (
	"context"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/state"
)

// bulk calls a [Splitter] for many topics at once, or for one at a time if it can do no more.
type bulk struct {
	ability.Bulk[driver.Split, driver.Control]
	Splitter driver.Splitter // nil if the store is none
}

// aloneAfter is the number of failures after which a topic gets calls of its own, so that it fails no other.
const aloneAfter = 2

func bulkOf(store driver.Store) bulk {
	splitter, _ := store.(driver.Splitter)
	return bulk{ability.BulkOf[driver.Split, driver.Control](store), splitter}
}

// CallGroup is equal for the topics that may share a call.
type CallGroup struct{ schema, topic string }

func (b bulk) GroupOf(t *state.Topic, failures int) CallGroup {
	if b.Split == nil || failures >= aloneAfter {
		return CallGroup{topic: t.Name}
	}
	return CallGroup{schema: t.Schema}
}

// Grouped divides calls into groups of at most n. Those of a single topic come last, because they may fail again.
func Grouped[T any](calls []T, n int, groupOf func(T) CallGroup) [][]T {
	var shared, alone [][]T
	open := map[CallGroup]int{}
	for _, call := range calls {
		group := groupOf(call)
		switch at, ok := open[group]; {
		case group.topic != "":
			alone = append(alone, []T{call})
		case ok && len(shared[at]) < n:
			shared[at] = append(shared[at], call)
		default:
			open[group] = len(shared)
			shared = append(shared, []T{call})
		}
	}
	return append(shared, alone...)
}

func (b bulk) SplitGroup(ctx context.Context, group []driver.Split) []ability.SplitResult {
	if b.Split != nil {
		return b.Split(ctx, group)
	}
	refused, err := b.Splitter.Split(ctx, group[0])
	return []ability.SplitResult{{Refused: refused, Err: err}}
}

// SetGroup need not fill in WithCopies unless withCopies is set.
func (b bulk) SetGroup(ctx context.Context, group map[string][]string, withCopies bool) (_ map[string]ability.RecordResult, err error) {
	if b.SetBranches != nil && len(group) > 0 {
		return b.SetBranches(ctx, group)
	}
	results := map[string]ability.RecordResult{}
	for topic, names := range group { // at most one
		var r ability.RecordResult
		r.Waiting, err = b.Splitter.SetBranches(ctx, topic, names)
		if err == nil && withCopies {
			r.WithCopies, err = b.Splitter.WaitingBranches(ctx, topic)
		}
		results[topic] = r
	}
	return results, err
}
