package modeltest

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/postrider/postrider/internal/contract/destination"
	"github.com/postrider/postrider/relay"
)

// customers has the failure of each customer, by its host.
type customers struct {
	mu       sync.Mutex
	failures map[string]customerFailure
}

type customerFailure struct {
	op    string
	until time.Time
}

func hostOf(e relay.Event) string { return e.Topic + "." + e.Key }

func (c *customers) fail(s step) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failures == nil {
		c.failures = map[string]customerFailure{}
	}
	c.failures[hostOf(relay.Event{Topic: s.topic, Key: s.key})] = customerFailure{s.op, time.Now().Add(s.lasts)}
}

// request returns nil if the customer takes up the request.
func (c *customers) request(ctx context.Context, e relay.Event) error {
	c.mu.Lock()
	f := c.failures[hostOf(e)]
	c.mu.Unlock()
	switch {
	case !time.Now().Before(f.until):
		return nil
	case f.op == "dead customer":
		return &destination.CustomerError{Err: relay.Rejected(errors.New("status 503")), Sent: true}
	case f.op == "unreachable customer":
		return &destination.CustomerError{Err: relay.Unavailable(errors.New("connection refused"))}
	}
	select {
	case <-time.After(time.Until(f.until)):
		return nil
	case <-ctx.Done():
		return &destination.CustomerError{Err: relay.Unavailable(ctx.Err()), Sent: true}
	}
}

// customerClient is a webhook with the option customers, in front of the model's broker.
type customerClient struct {
	relay.Broker
	destination.Hosts

	world *world
}

func (w *world) toCustomers(b relay.Broker) relay.Broker {
	return &customerClient{b, destination.NewHosts(hostOf, true), w}
}

func (*customerClient) Concurrency() int { return 2 }

func (*customerClient) Destination(e relay.Event) string { return hostOf(e) }

func (c *customerClient) Publish(ctx context.Context, events []relay.Event) []error {
	w := c.world
	err := w.customers.request(ctx, events[0])
	if err == nil {
		err = c.Broker.Publish(ctx, events)[0]
		if errors.Is(err, context.DeadlineExceeded) { // as a webhook says of any request that gets no answer
			err = &destination.CustomerError{Err: relay.Unavailable(err), Sent: true}
		}
	}
	if destination.ReachedCustomer(err) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.model.refusal[string(events[0].Payload)]++
	}
	return []error{err}
}

// A customer's failure is no fault, so it causes no duplicate, and only a request that has reached the
// customer uses an attempt. Each failure gets an event, and a second mishap while it lasts.
func TestModel_FailingCustomersKeepTheGuarantees(t *testing.T) {
	t.Parallel()
	failures := []string{"dead customer", "unreachable customer", "slow customer", "slow customer"}
	rapid.Check(t, func(rt *rapid.T) {
		h, second := drawHistory(rt, writing, failures), slices.Concat(failures, failing, []string{"start", "lock"})
		var steps []step
		if !rapid.Bool().Draw(rt, "faultless") {
			second = slices.Concat(second, joining, breaking, []string{"full disk"})
			steps = []step{{op: "losses", lasts: time.Second}} // duplicates are expected
		}
		for _, s := range h.steps {
			if !slices.Contains(failures, s.op) {
				steps = append(steps, s)
				continue
			}
			s.key = rapid.SampledFrom([]string{"k", "l", "m", ""}).Draw(rt, "customer")
			s.lasts = time.Duration(rapid.IntRange(1, 60).Draw(rt, "seconds")) * time.Second
			steps = append(steps, s, step{op: "write", topic: s.topic, key: s.key, count: 2}, during(rt, s, second))
		}
		h.steps, h.customers, h.leases, h.locks, h.maxAttempts = steps, true, true, true, 0
		h.must(t, rt)
	})
}
