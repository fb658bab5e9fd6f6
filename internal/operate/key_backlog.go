package operate

import (
	"maps"
	"slices"

	"github.com/postrider/postrider/internal/contract/naming"
)

// KeyBacklog is what a key has in one topic and branch.
type KeyBacklog struct {
	StoredTopic   string
	Pending, Dead int64
	// Head is the first due event, or nil.
	Head *EventStatus
}

// KeyBacklogs collects the result of [Finder.Backlogs], by stored topic.
type KeyBacklogs map[string]*KeyBacklog

// Of returns the entry of a stored topic, which it adds if needed.
func (all KeyBacklogs) Of(stored string) *KeyBacklog {
	if all[stored] == nil {
		all[stored] = &KeyBacklog{StoredTopic: stored}
	}
	return all[stored]
}

// mostBacklogs bounds an answer, because each head is then explained with further queries.
const mostBacklogs = 1000

// Sorted returns the entries of a topic and its branches, or of all topics if it is "".
func (all KeyBacklogs) Sorted(topic string) (list []KeyBacklog) {
	for _, stored := range slices.Sorted(maps.Keys(all)) {
		if written, _ := naming.CutBranch(stored); topic == "" || topic == written {
			list = append(list, *all[stored])
		}
	}
	return list[:min(len(list), mostBacklogs)]
}
