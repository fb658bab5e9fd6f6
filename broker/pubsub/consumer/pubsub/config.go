package pubsub

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	broker "github.com/postrider/postrider/broker/pubsub"
)

// Config says what to receive. PubSub.URL and Subscription are required.
type Config struct {
	// PubSub is how to reach the project. MaxRequests applies only to brokers.
	PubSub broker.Config
	// Subscription is the name of a subscription in that project, or
	// projects/PROJECT/subscriptions/NAME. The client creates none.
	Subscription string
	// Lease is the acknowledgement deadline that each extension sets, so how long keys stand
	// still after a kill. Whole seconds, at most 10m. Default 30s.
	Lease time.Duration
}

var subscriptionName = regexp.MustCompile(`^(projects/[^/]+/subscriptions/)?[a-zA-Z][a-zA-Z0-9._~%+-]{2,254}$`)

// resolve validates the configuration, and fills in defaults and the subscription's full name.
func (c Config) resolve() (Config, error) {
	project, err := c.PubSub.Project()
	errs := []error{err}
	if !subscriptionName.MatchString(c.Subscription) {
		errs = append(errs, fmt.Errorf("pubsub consumer: subscription %q: not a name of 3 to 255 letters, digits and -_.~+%% that begins with a letter", c.Subscription))
	}
	if !strings.Contains(c.Subscription, "/") {
		c.Subscription = "projects/" + project + "/subscriptions/" + c.Subscription
	}
	c.Lease = cmp.Or(c.Lease, 30*time.Second)
	if c.Lease < time.Second || c.Lease > 10*time.Minute || c.Lease%time.Second != 0 {
		errs = append(errs, errors.New("pubsub consumer: lease: not whole seconds from 1 to 600"))
	}
	return c, errors.Join(errs...)
}
