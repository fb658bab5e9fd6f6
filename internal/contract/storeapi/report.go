package storeapi

import (
	"maps"
	"slices"

	"github.com/postrider/postrider/relay/driver"
)

// AddTopic appends a topic to a report and updates the report's totals.
func AddTopic(r *driver.Report, t driver.TopicReport) {
	r.PendingEvents += t.PendingEvents
	r.HeldEvents += t.HeldEvents
	r.ScheduledEvents += t.ScheduledEvents
	r.DeadEvents += t.DeadEvents
	r.OldestPendingSeconds = max(r.OldestPendingSeconds, t.OldestPendingSeconds)
	r.Topics = append(r.Topics, t)
}

// Topics collects the counts of a report by the name of their topic.
type Topics map[string]*driver.TopicReport

// Of returns the counts of a topic, and adds the topic if it is new.
func (all Topics) Of(name string) *driver.TopicReport {
	if all[name] == nil {
		all[name] = &driver.TopicReport{Topic: name}
	}
	return all[name]
}

// AddTo returns r with the topics in the order of their names, and with their sums.
func (all Topics) AddTo(r driver.Report) driver.Report {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		AddTopic(&r, *all[name])
	}
	return r
}
