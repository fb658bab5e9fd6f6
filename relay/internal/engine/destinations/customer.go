package destinations

import (
	"math/rand/v2"
	"time"

	"github.com/postrider/postrider/internal/contract/destination"
	"github.com/postrider/postrider/relay/internal/backoff"
)

// quietCustomer is how long a customer counts as down while no event is due that could probe it.
const quietCustomer = 90 * time.Second

// Hundreds of customers can be down at once, and no other relay would do better. So their probes and
// the writes that hold their rows skip the short waits with which a broker's outage begins.
const (
	leastCustomerPause    = 10 * time.Second
	leastCustomerDeferral = 20 * time.Second
)

// customerDeferral is random, so that the rows of many customers do not fall due together.
func (d *Destination) customerDeferral(now time.Time) time.Duration {
	wait := min(max(4*now.Sub(d.Judge.Since()), leastCustomerDeferral), backoff.LongestRetry)
	return max(d.Judge.Until().Sub(now), wait-rand.N(wait/3))
}

// IsCustomer reports whether the destination is a customer's URL.
func (d *Destination) IsCustomer() bool { return destination.ServesCustomers(d.Outlet.Broker) }

// CustomerFails reports whether the cause of the outage is the customer's server. That says nothing
// about this relay.
func (d *Destination) CustomerFails() bool { return destination.IsCustomerError(d.Judge.Cause()) }

// CustomerGetsRequests reports whether that server fails after it has got a request.
func (d *Destination) CustomerGetsRequests() bool {
	return destination.ReachedCustomer(d.Judge.Cause())
}

func (d *Destination) isQuietCustomer() bool {
	unused := d.Load.Batches == 0 && d.queued == 0
	return unused && d.IsCustomer() && time.Since(d.Judge.Until()) > quietCustomer
}
