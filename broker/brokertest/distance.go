package brokertest

import (
	"testing"
	"time"
)

var distanceCases = []testCase{
	{"busy keys keep their order at a distance, and share round trips where the destination allows", busyKeysAtADistance},
}

// Adapters take other paths to a distant server than to a local one, and for more keys.
func busyKeysAtADistance(t *testing.T, h Harness) {
	const keys = 20
	f := h.openFaulty(t, func(f *Faulty) bool { return f.Distance != nil })
	roundTrips := f.Distance(10 * time.Millisecond)
	d, perKey := &f.Target, 6
	if h.Caps.Batched {
		perKey = 60
	}
	events := d.events(keys, 2*perKey)
	drive(t, d, events[:keys*perKey]) // the adapter connects, and learns about its server

	before := roundTrips()
	wantAll(t, publish(t, d, patience, events[keys*perKey:]))
	if took := roundTrips() - before; h.Caps.Batched && took >= perKey {
		t.Errorf("%d round trips for %d events of each key", took, perKey)
	}
	checkDelivered(t, h, d, events)
}
