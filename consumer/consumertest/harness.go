//go:build unix

package consumertest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/wire"
)

// Harness is how the suite meets one kind of client.
type Harness struct {
	// New returns a source that no other case uses. The server may be shared.
	New func(t testing.TB) *Source
	// Caps are what clients and their broker can do.
	Caps Caps
}

// Source is a topic, a stream or a queue with one group of consumers.
type Source struct {
	// Broker is the relay's broker that sends to it: what it writes is what clients have
	// to read. The suite does not close it.
	Broker driver.Broker
	// Destination is what events are addressed to.
	Destination string
	// Open returns a client, as one more process of the same consumer has it. The suite
	// closes it.
	Open func(t testing.TB) consumer.Client
	// OpenClustered is Open for a client whose URL lists several nodes. After isolate, the node in use
	// still accepts connections, but drops what contains one of the words. Nil leaves the case out.
	OpenClustered func(t testing.TB) (c consumer.Client, isolate func(words ...string))
	// Kill ends a client as the end of its process does: nothing is handed back.
	Kill func(c consumer.Client)
	// Cut breaks every open connection of the clients, which may connect again. Nil
	// leaves the cases about that out.
	Cut func()
}

// Caps are documented abilities of a client.
type Caps struct {
	// Ordered: messages of one key come in the order in which they were sent, whatever
	// happened to other clients.
	Ordered bool
	// OneByOne: the next message of a key comes only after the one before it was
	// acknowledged.
	OneByOne bool
	// Tombstones: a nil payload stays apart from one of 0 bytes.
	Tombstones bool
	// DeliveryLimit is the number of deliveries after which a server with stock settings removes a
	// message. 0 leaves the case about that out.
	DeliveryLimit int
}

// Run runs the suite. Cases are parallel.
func Run(t *testing.T, h Harness) {
	for _, cases := range [][]testCase{clusterCases, receiveCases, returnCases, applyCases, killCases} {
		for _, c := range cases {
			t.Run(c.name, func(t *testing.T) {
				t.Parallel()
				c.run(t, h)
			})
		}
	}
}

type testCase struct {
	name string
	run  func(t *testing.T, h Harness)
}

// patience is how long a case waits for what has to come.
const patience = 3 * time.Minute

func (s *Source) open(t testing.TB) consumer.Client {
	t.Helper()
	c := s.Open(t)
	t.Cleanup(func() {
		if err := c.Close(context.WithoutCancel(t.Context())); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return c
}

// event is what the suite sends: id says which of its key it is.
func event(key, id string) wire.Event {
	return wire.Event{
		Identity: id, Database: "suite", Topic: "t", Key: key, Type: "counted", ContentType: "text/plain",
		Payload: []byte("payload of " + id), Created: time.Now(),
	}
}

// together is an event of a case that has several of a key in hand at once. Where that
// cannot be, each has a key of its own.
func (h Harness) together(key, id string) wire.Event {
	if h.Caps.OneByOne {
		key += "-" + id
	}
	return event(key, id)
}

// send publishes as a relay does, with its encoder.
func (s *Source) send(t testing.TB, events ...wire.Event) {
	t.Helper()
	enc, err := wire.New(wire.CloudEvents, "")
	testutil.Must(t, err)
	var out []driver.Event
	for _, e := range events {
		m, err := enc.Encode(&e)
		testutil.Must(t, err)
		out = append(out, driver.Event{
			Identity: e.Identity, DedupID: e.Identity, Database: e.Database, Topic: e.Topic, Key: e.Key, Type: e.Type,
			Destination: s.Destination, ContentType: m.ContentType, Payload: m.Payload, Headers: m.Headers, Created: e.Created, Due: e.Created,
		})
	}
	s.publish(t, out...)
}

// publish sends until all is accepted, as a relay does.
func (s *Source) publish(t testing.TB, events ...driver.Event) {
	t.Helper()
	for deadline := time.Now().Add(patience); len(events) > 0; {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		errs := s.Broker.Publish(ctx, events)
		cancel()
		var rest []driver.Event
		var why error
		for i, err := range errs {
			if err != nil {
				rest, why = append(rest, events[i]), err
			}
		}
		events = rest
		if len(rest) > 0 && time.Now().After(deadline) {
			t.Fatalf("publish: %v", why)
		}
	}
}

// next returns what the next Receive brings that does not fail. Any call may fail, on a
// server that has just started for one, and a consumer then calls again.
func next(t testing.TB, c consumer.Client, limit int) []consumer.Delivery {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for {
		deliveries, err := c.Receive(ctx, limit)
		if err == nil {
			return deliveries
		}
		if xtime.Sleep(ctx, 50*time.Millisecond); ctx.Err() != nil {
			t.Fatalf("no message came: %v", err)
		}
	}
}

// receive takes messages until there are n.
func receive(t testing.TB, c consumer.Client, n int) (all []consumer.Delivery) {
	t.Helper()
	for len(all) < n {
		all = append(all, next(t, c, n-len(all))...)
	}
	return all
}

// eventually waits until a condition holds.
func eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !holds(); {
		if time.Now().After(deadline) {
			t.Fatalf("never: %s", what)
		}
		xtime.Sleep(t.Context(), 10*time.Millisecond)
	}
}

// holds tries something that a machine which stops for a while can spoil, though not each
// time.
func holds(t testing.TB, what string, try func(round string) bool) {
	t.Helper()
	for round := range 5 {
		if try(fmt.Sprint(round)) {
			return
		}
	}
	t.Errorf("never: %s", what)
}

func ack(t testing.TB, deliveries ...consumer.Delivery) {
	t.Helper()
	for _, d := range deliveries {
		if err := d.Receipt.Ack(t.Context()); err != nil {
			t.Errorf("ack: %v", err)
		}
	}
}
