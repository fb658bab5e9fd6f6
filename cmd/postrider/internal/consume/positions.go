package consume

import (
	"maps"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// # Positions
//
// For each partition of a source that keeps a log, the database holds a position, and every
// message before it is in the database too. A transaction moves the position over the messages that
// it stores, and fails unless it finds the position where this process left it. So the rule holds
// with any number of processes, and in every backup.
//
// The broker's group still divides the partitions and delivers the messages, but it is not trusted:
//
//	the group is ahead of the position    the [follower] reads the gap from the log first
//	the group is behind it                its messages are stored as usual, and the inbox skips them
//	the log begins after it               the messages in between are reported as removed
//	the log ends before it                the broker has lost its tail, and the group's position applies
//	the log has another epoch             the topic was recreated, and is read from its beginning
//
// A process may therefore keep running while its database is restored.

// plan returns how many of the first messages leave no gap, and the moves over them. The moves
// are sorted, so that transactions do not deadlock.
func plan(p sourcelog.Positions, messages []*message) (n int, moves []sourcelog.Move) {
	next := map[string]int64{}
	for _, m := range messages {
		if stored, ok := p[m.place.Partition]; ok {
			at := max(stored, next[m.place.Partition])
			if m.place.From > at {
				break
			}
			next[m.place.Partition] = max(at, m.place.Offset+1)
		}
		n++
	}
	for _, name := range slices.Sorted(maps.Keys(next)) {
		moves = append(moves, p.MoveTo(name, next[name]))
	}
	return n, moves
}

func isRewound(p sourcelog.Positions, at sourcelog.Place) bool {
	return at.Offset >= p[at.Partition] && at.Offset < p[at.Partition+sourcelog.Rewound]
}

// firstAtRisk returns the offset before which a rewind has withdrawn no event.
func firstAtRisk(p sourcelog.Positions, name string) int64 {
	if withdrawn, ok := p[name+sourcelog.Withdrawn]; ok {
		return min(withdrawn, p[name+sourcelog.Rewound])
	}
	return p[name+sourcelog.Rewound]
}

// guarded lets the end of a rewind fail if a new one has moved the position since. The position is
// compared last, when the transaction has waited for that rewind.
func guarded(p sourcelog.Positions, moves []sourcelog.Move) []sourcelog.Move {
	for _, m := range moves {
		name, ends := strings.CutSuffix(m.Name, sourcelog.Rewound)
		if ends && p.Has(name) && !slices.ContainsFunc(moves, func(other sourcelog.Move) bool { return other.Name == name }) {
			moves = append(moves, p.MoveTo(name, p[name]))
		}
	}
	return moves
}
