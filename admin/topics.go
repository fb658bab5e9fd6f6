package admin

import (
	"cmp"
	"slices"

	"github.com/postrider/postrider/relay"
)

// other is the topic under which those beyond the limit are counted together.
const other = "other"

// bounded puts the topics beyond the limit together, the smallest backlogs
// first, so that what is late keeps its name.
func bounded(r *relay.Report, limit int) *relay.Report {
	if r == nil || len(r.Topics) <= limit {
		return r
	}
	topics := slices.Clone(r.Topics)
	slices.SortStableFunc(topics, func(a, b relay.TopicReport) int {
		return cmp.Or(cmp.Compare(b.PendingEvents, a.PendingEvents), cmp.Compare(b.DeadEvents, a.DeadEvents))
	})
	own, ofCustomers := relay.TopicReport{Topic: other}, relay.TopicReport{Topic: other}
	kept := topics[:0:0]
	for i, t := range topics {
		if i < limit-1 && t.Topic != other { // a topic may be called so itself
			kept = append(kept, t)
			continue
		}
		rest := &own
		if t.Customers {
			rest, ofCustomers.Customers = &ofCustomers, true
		}
		rest.PendingEvents += t.PendingEvents
		own.OldestPendingSeconds = max(own.OldestPendingSeconds, t.HeldUpSeconds)
		rest.HeldEvents += t.HeldEvents
		rest.ScheduledEvents += t.ScheduledEvents
		rest.DeadEvents += t.DeadEvents
		rest.CancelledEvents += t.CancelledEvents
		rest.OldestPendingSeconds = max(rest.OldestPendingSeconds, t.OldestPendingSeconds)
	}
	kept = append(kept, own)
	if ofCustomers.Customers {
		kept = append(kept, ofCustomers)
	}
	cut := *r
	cut.Topics = kept
	return &cut
}

// boundedTypes counts the topics and types beyond the limit together. The list is
// in the order in which they came and grows at its end only, so what has a name
// keeps it: a counter must not go down.
func boundedTypes(all []relay.TypeCount, limit int) []relay.TypeCount {
	if len(all) <= limit {
		return all
	}
	cut := append([]relay.TypeCount(nil), all[:limit]...)
	rest := relay.TypeCount{Topic: relay.OtherTypes, Type: relay.OtherTypes}
	for _, c := range all[limit:] {
		rest.Count += c.Count
	}
	return append(cut, rest)
}

// boundedDrops is boundedTypes for dropped events.
func boundedDrops(all []relay.DropCount, limit int) []relay.DropCount {
	if len(all) <= limit {
		return all
	}
	rest := relay.DropCount{Topic: relay.OtherTypes}
	for _, c := range all[limit:] {
		rest.Count += c.Count
	}
	return append(all[:limit:limit], rest)
}

// boundedDestinations leaves their names to those that have been down the longest, customers last. A
// route with {key} in its destination can have one for each key.
func boundedDestinations(all []relay.DestinationStatus, limit int) []relay.DestinationStatus {
	if len(all) <= limit {
		return all
	}
	all = slices.Clone(all)
	slices.SortFunc(all, func(a, b relay.DestinationStatus) int {
		return cmp.Or(cmp.Compare(truth(a.Customer), truth(b.Customer)), a.Since.Compare(b.Since), cmp.Compare(a.Name, b.Name))
	})
	for i := limit; i < len(all); i++ {
		all[i].Name = other
	}
	return all
}
