package consume

import (
	"maps"
	"slices"

	"github.com/postrider/postrider/internal/dbapi"
	"github.com/postrider/postrider/internal/sourcelog"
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
//	the log ends before it                the topic was recreated, and the position starts again

// rewound is appended to a partition's name for the position that it had before a rewind, or 0.
// Messages up to there are delivered although the inbox knows them.
const rewound = "\trewound"

// positions are the stored positions, as this process last saw them. A partition without one is
// read as a queue.
type positions map[string]int64

// plan returns how many of the first messages leave no gap, and the moves over them. The moves
// are sorted, so that transactions do not deadlock.
func (p positions) plan(messages []*message) (n int, moves []dbapi.Move) {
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
		moves = append(moves, p.moveTo(name, next[name]))
	}
	return n, moves
}

func (p positions) moveTo(name string, to int64) dbapi.Move {
	from, ok := p[name]
	if !ok {
		from = dbapi.Absent
	}
	return dbapi.Move{Name: name, From: from, To: to}
}

func (p positions) apply(moves []dbapi.Move) {
	for _, m := range moves {
		p[m.Name] = m.To
	}
}

func (p positions) has(name string) bool {
	_, ok := p[name]
	return ok
}

func (p positions) isRewound(at sourcelog.Place) bool {
	return at.Offset >= p[at.Partition] && at.Offset < p[at.Partition+rewound]
}

// align returns the moves that give new and recreated partitions a position, and end the rewinds
// that are complete. arrived is a message's place, for a group whose position is unknown.
func (p positions) align(all []sourcelog.Partition, arrived sourcelog.Place) (moves []dbapi.Move) {
	known := map[string]bool{}
	for _, part := range all {
		known[part.Topic] = known[part.Topic] || p.has(part.Name)
	}
	for _, part := range all {
		at, ok := p[part.Name]
		switch {
		case ok && at <= part.End:
		case !ok && known[part.Topic]: // it was added to a topic that is being read
			moves = append(moves, p.moveTo(part.Name, part.First))
		case !ok && part.Incomplete: // or the unavailable partition would later pass for an added one
		case part.Acked != sourcelog.Unknown:
			moves = append(moves, p.moveTo(part.Name, min(max(part.First, part.Acked), part.End)))
		case part.Name == arrived.Partition:
			moves = append(moves, p.moveTo(part.Name, arrived.Offset))
		}
		if until := p[part.Name+rewound]; until > 0 && (at >= until || until > part.End) {
			moves = append(moves, p.moveTo(part.Name+rewound, 0))
		}
	}
	return moves
}
