package webhook

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/destination"
	"github.com/postrider/postrider/relay"
)

// progress is how far a request has come.
type progress int

const (
	unmade progress = iota
	unconnected
	written
	replied
)

// blame marks the failure of a request to a customer as the customer's, unless it is the relay's.
func (c *call) blame(ctx context.Context, t *target, e *relay.Event, came progress, err error) error {
	if came == replied {
		c.network.answered(t.url.Host, t.reused.Load(), time.Now())
	}
	givenUp := came != replied && t.abandoned(ctx)
	if err == nil || came == unmade || givenUp {
		return err
	}
	if came == unconnected && c.network.failed(t.url.Host, e.Due, time.Now()) {
		return relay.Hint(fmt.Errorf("no customer can be reached: %w", err), "check this relay's network, name server, proxy and CA certificates")
	}
	return &destination.CustomerError{Err: err, Sent: came != unconnected}
}

// network tells a customer that cannot be reached from a relay that can reach no customer.
//
// On a quiet night only dead customers are tried, so failures without any answer prove nothing. The
// network is at fault for a host if
//
//   - the broker's own URL fails its check, and no new connection has had an answer since the host
//     began to fail, or
//   - no customer has answered since then, and enough hosts have failed for events that were written
//     after the last answer. That is a majority of the hosts that have ever answered, but from
//     fewestSuspects to mostSuspects.
type network struct {
	mu sync.Mutex
	// Before any answer, lastAnswer is a little before the first failure, so that the backlog of dead
	// customers is older, however long the relay has stood by.
	lastAnswer time.Time
	// lastOpening is the last answer on a new connection. An old one outlives a broken name server.
	lastOpening time.Time
	known       map[string]bool      // the first hosts that have answered
	failing     map[string]time.Time // since when each host could not be reached
	suspects    map[string]bool
	// failedCheck is the host of the broker's own URL while that fails, and otherwise "".
	failedCheck string
}

const (
	fewestSuspects = 3
	mostSuspects   = 10
	// manyFailingHosts is the number at which they are forgotten.
	manyFailingHosts = 50_000
)

func newNetwork() *network {
	return &network{known: map[string]bool{}, failing: map[string]time.Time{}, suspects: map[string]bool{}}
}

// answered is told of any answer of a customer.
func (n *network) answered(host string, reused bool, now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !reused {
		n.lastOpening, n.failedCheck = now, ""
	}
	n.lastAnswer = now
	clear(n.suspects)
	delete(n.failing, host)
	if len(n.known) < 2*mostSuspects {
		n.known[host] = true
	}
}

// checked is told whether the request of a check could be sent.
func (n *network) checked(host string, sent bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.failedCheck = host
	if sent {
		n.failedCheck = ""
	}
}

// failed is told that an event could not be sent to a host, and reports whether the network is at fault.
func (n *network) failed(host string, due, now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.failing) >= manyFailingHosts {
		clear(n.failing)
	}
	if n.failing[host].IsZero() {
		n.failing[host] = now
	}
	if n.lastAnswer.IsZero() {
		n.lastAnswer = now.Add(-time.Minute)
	}
	_, checksCustomer := n.failing[n.failedCheck]
	ownURLFails := n.failedCheck != "" && !checksCustomer
	if ownURLFails && n.failing[host].After(n.lastOpening) {
		return true
	}
	if !n.failing[host].After(n.lastAnswer) {
		return false
	}
	if due.After(n.lastAnswer) && len(n.suspects) < mostSuspects {
		n.suspects[host] = true
	}
	return len(n.suspects) >= min(max(len(n.known)/2+1, fewestSuspects), mostSuspects)
}
