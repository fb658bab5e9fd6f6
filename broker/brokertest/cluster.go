package brokertest

import (
	"slices"
	"testing"
	"time"
)

var clusterCases = []testCase{
	{"a node that answers but cannot serve is left for another", func(t *testing.T, h Harness) {
		if h.Clustered == nil {
			t.Skip("the harness has no cluster")
		}
		d, isolate := h.Clustered(t)
		t.Cleanup(func() { _ = d.Broker.Close(t.Context()) })
		events := d.events(1, 4)
		drive(t, d, events[:1])
		isolate(d.Destination, events[1].Identity)
		if errs := publish(t, d, time.Second, events[1:]); slices.Contains(errs, nil) {
			t.Fatal("the isolated node has accepted an event")
		}
		drive(t, d, events[1:])
		checkDelivered(t, h, d, events)
	}},
}
