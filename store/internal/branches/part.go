package branches

import (
	"iter"
	"maps"
	"slices"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
)

// Part is what one transaction splits.
type Part struct {
	// Records has, by topic, the reason that its record must have.
	Records map[string]string
	// Rows are in the order of delivery, and those of one topic are adjacent.
	Rows []Row
}

// Row is one row of a [Part].
type Row struct {
	storeapi.Ref
	Key      storeapi.Key
	Branches []string
}

// PartOf returns the whole of some splits as one part.
func PartOf(splits ...storeapi.Split) Part {
	p := Part{Records: make(map[string]string, len(splits))}
	for _, s := range splits {
		p.Records[s.Topic] = Record(s.Branches)
		p.Rows = slices.Grow(p.Rows, len(s.Rows))
		for _, row := range s.Rows {
			p.Rows = append(p.Rows, Row{row.Ref, storeapi.Key{Topic: s.Topic, Key: row.Key}, row.Branches})
		}
	}
	return p
}

// Topics returns the topics in ascending order.
func (p Part) Topics() []string { return slices.Sorted(maps.Keys(p.Records)) }

// CheckRecords returns the error for a [Try] unless each topic has its record among the stored ones.
func (p Part) CheckRecords(stored []storeapi.Control) error {
	records := storeapi.RecordsOf(stored)
	var others otherRecordsError
	for topic, reason := range p.Records {
		if reason == "" || reason != records[topic].List {
			others.topics = append(others.topics, topic)
		}
	}
	if len(others.topics) > 0 {
		return others
	}
	return nil
}

type otherRecordsError struct{ topics []string }

func (otherRecordsError) Error() string { return storeapi.ErrOtherBranches.Error() }
func (otherRecordsError) Unwrap() error { return storeapi.ErrOtherBranches }

// ByTopics cuts the rows of a part into pieces of up to n topics.
func ByTopics(rows []Row, n int) iter.Seq[[]Row] {
	return func(yield func([]Row) bool) {
		start, topics := 0, 0
		for end := 1; end <= len(rows); end++ {
			if end < len(rows) && rows[end].Key.Topic == rows[end-1].Key.Topic {
				continue
			}
			topics++
			if topics < n && end < len(rows) {
				continue
			}
			if !yield(rows[start:end]) {
				return
			}
			start, topics = end, 0
		}
	}
}

// Copies are the copies that a split makes for one branch.
type Copies struct {
	// Suffix makes the topic of a row into that of its copy.
	Suffix string
	// Rows are ascending indexes of the part's rows.
	Rows []int
}

// ByBranch groups the copies of a part. A store inserts one group after the other, so that the
// copies of a branch get consecutive ids, which are the cheapest to fetch and to settle.
func ByBranch(p Part) (groups []Copies) {
	rows := map[string][]int{}
	for i, row := range p.Rows {
		for _, name := range row.Branches {
			rows[name] = append(rows[name], i)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		groups = append(groups, Copies{naming.CopyTopic("", name), rows[name]})
	}
	return groups
}
