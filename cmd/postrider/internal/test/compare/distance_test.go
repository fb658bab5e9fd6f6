//go:build linux

package compare

import (
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
)

// The round trips of the phase at a distance.
const (
	toDatabase = 2 * time.Millisecond
	toBroker   = 20 * time.Millisecond
)

// atADistance returns a copy of each contestant that has only the phase at a distance.
func atADistance(keys int, local ...contestant) (all []contestant) {
	for _, c := range local {
		c.name = fmt.Sprintf("%s-far-%d", c.name, keys)
		c.phases, c.keys = []phase{distance}, keys
		all = append(all, c)
	}
	return all
}

// moveAway puts links between the relays and their servers. The writers and the readers stay local.
func (r *run) moveAway() {
	r.relayDatabase = testenv.Distant(r.t, r.relayDatabase, toDatabase)
	r.brokerLink = testenv.NewLink(r.t, r.relayBroker, toBroker)
	r.relayBroker = r.brokerLink.URL
}

func (r *run) checkLink() {
	const leastBytes = payloadSize / 3 // of an event, however it is compressed
	if sent := r.brokerLink.Sent.Load(); sent < leastBytes*r.written.Load() {
		r.t.Fatalf("only %d bytes have passed the link, so the relay has reached the broker directly", sent)
	}
}
