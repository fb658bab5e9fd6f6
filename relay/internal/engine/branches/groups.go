package branches

import "github.com/postrider/postrider/relay/internal/engine/destinations"

// aloneAfter is the number of failures after which a topic gets calls of its own, so that it fails no other.
const aloneAfter = 2

// callGroup is equal for the topics that may share a call.
type callGroup struct{ schema, topic string }

func groupOf(t *destinations.Topic, failures int) callGroup {
	if failures >= aloneAfter {
		return callGroup{topic: t.Name}
	}
	return callGroup{schema: t.Schema}
}

// grouped divides calls into groups of at most n. Those of a single topic come last, because they may fail again.
func grouped[T any](calls []T, n int, group func(T) callGroup) [][]T {
	var shared, alone [][]T
	open := map[callGroup]int{}
	for _, call := range calls {
		g := group(call)
		switch at, ok := open[g]; {
		case g.topic != "":
			alone = append(alone, []T{call})
		case ok && len(shared[at]) < n:
			shared[at] = append(shared[at], call)
		default:
			open[g] = len(shared)
			shared = append(shared, []T{call})
		}
	}
	return append(shared, alone...)
}
