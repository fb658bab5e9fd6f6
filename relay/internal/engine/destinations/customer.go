package destinations

import (
	"time"

	"github.com/postrider/postrider/internal/destination"
)

// quietCustomer is how long a customer counts as down while no event is due that could probe it.
const quietCustomer = 90 * time.Second

// IsCustomer reports whether the destination is a customer's URL.
func (d *Destination) IsCustomer() bool { return destination.ServesCustomers(d.Outlet.Broker) }

// CustomerFails reports whether the cause of the outage is the customer's server. That says nothing
// about this relay.
func (d *Destination) CustomerFails() bool { return destination.IsCustomerError(d.Judge.Cause()) }

func (d *Destination) isQuietCustomer() bool {
	unused := d.Load.Batches == 0 && d.queued == 0
	return unused && d.IsCustomer() && time.Since(d.Judge.Until()) > quietCustomer
}
