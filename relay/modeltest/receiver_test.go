package modeltest

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/relay"
)

// answer is a way to fail, which an adapter has classified.
type answer string

const (
	status500 answer = "500"
	status503 answer = "503"
	unmarked  answer = "unmarked"
)

func (a answer) err() error {
	err := errors.New("the receiver failed: " + string(a))
	switch a {
	case status500:
		return relay.Ambiguous(relay.Unavailable(err))
	case status503:
		return relay.Unavailable(brokerapi.ReceiverDown(err))
	}
	return err
}

// ticket is an event, and what the receiver did with it. Its payload begins with its index.
type ticket struct {
	index   int
	key     string
	before  *ticket // the previous event of its key
	fails   answer  // each time, until the receiver is repaired
	crashes bool

	written, tried, accepted, dead time.Time
	tries                          int
	unlucky                        int // its random failures, and those in another event's crashes
	crashed                        int // how often it has crashed the receiver
	duplicate, overtaken           bool
}

func (e *ticket) healthy() bool { return e.fails == "" && !e.crashes }

// guilty reports whether the relay may blame the event.
func (e *ticket) guilty() bool { return e.fails == status500 || e.crashes }

// downtime is a period in which every request fails.
type downtime struct {
	from, to time.Time
	answer   answer
	requests int
	// evident says that a first try has failed in it. Events that keep failing say nothing about an outage.
	evident bool
	excused map[*ticket]int // the requests for such events that do not count
}

func (d *downtime) excuse(e *ticket) {
	if d.excused == nil {
		d.excused = map[*ticket]int{}
	}
	d.excused[e]++
}

// turn is a request for one event.
type turn struct {
	event    *ticket
	first    bool // try
	failed   bool
	from, to time.Time
}

// receiver is the server that a plot describes. It accepts an event only together with its
// acknowledgement, so nothing excuses a duplicate.
type receiver struct {
	plot
	log *slog.Logger // of the requests, or nil

	mu        sync.Mutex
	tickets   []*ticket
	broken    bool // the plot's faults are active
	downtimes []*downtime
	crash     chan struct{} // the next crash closes it
	arrivals  []time.Time   // of the requests
	turns     []turn
	second    time.Time // the second in which `admitted` events were within the capacity
	admitted  int
}

func (r *receiver) payloadOf(e *ticket) []byte {
	payload := []byte(strconv.Itoa(e.index))
	if r.NoLookahead { // a batch has 100 events
		payload = append(payload, make([]byte, leastMemory/100)...)
	}
	return payload
}

func (r *receiver) ticketIn(payload []byte) *ticket {
	digits, _, _ := bytes.Cut(payload, []byte{0})
	index, err := strconv.Atoi(string(digits))
	if err != nil {
		panic(err)
	}
	return r.tickets[index]
}

// chance draws for one try of an event. It does not depend on the order in which goroutines run.
func (r *receiver) chance(share float64, e *ticket, purpose uint64) bool {
	return share > 0 && rand.New(rand.NewPCG(r.Seed<<8|purpose, uint64(e.index)<<20|uint64(e.tries))).Float64() < share
}

// request serves one request, which has one or many events.
func (r *receiver) request(ctx context.Context, events []relay.Event) []error {
	began := time.Now()
	tickets, takes, crash, err := r.arrive(events)
	select {
	case <-time.After(takes):
	case <-crash:
	case <-ctx.Done():
		err = ctx.Err()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range tickets {
		if e.crashes && r.broken && err == nil && crash == r.crash {
			e.crashed++
			close(r.crash)
			r.crash = make(chan struct{})
			r.downtimes = append(r.downtimes, &downtime{from: time.Now(), to: time.Now().Add(r.Restart), answer: status503})
		}
	}
	if err == nil && crash != r.crash {
		err = status500.err() // a reset connection is just as ambiguous
	}
	errs, failed := make([]error, len(events)), map[string]bool{}
	for i, e := range tickets {
		switch {
		case failed[e.key]:
			errs[i] = relay.ErrHeld
		case err != nil:
			if errs[i] = err; r.Crashers > 0 {
				e.unlucky++
			}
		default:
			errs[i] = r.handle(e)
		}
		failed[e.key] = errs[i] != nil && e.key != ""
		if r.log != nil {
			r.log.Info("request", "event", e.index, "key", e.key, "try", e.tries, "healthy", e.healthy(), "error", errs[i])
		}
	}
	if len(tickets) == 1 {
		r.turns = append(r.turns, turn{event: tickets[0], first: tickets[0].tries == 1, failed: errs[0] != nil, from: began, to: time.Now()})
	}
	return errs
}

// arrive records a request. It returns an error if the receiver is down.
func (r *receiver) arrive(events []relay.Event) (tickets []*ticket, takes time.Duration, crash chan struct{}, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	for _, event := range events {
		e := r.ticketIn(event.Payload)
		if e.tries++; e.tries == 1 {
			e.tried = now
		}
		tickets = append(tickets, e)
	}
	r.arrivals = append(r.arrivals, now)
	for _, d := range r.downtimes {
		if !now.Before(d.from) && now.Before(d.to) {
			d.evident = d.evident || slices.ContainsFunc(tickets, func(e *ticket) bool { return e.tries == 1 })
			keepsFailing := !tickets[0].healthy() || r.retriesAreFutile() && tickets[0].tried.Before(d.from)
			if noticeable := d.evident && now.Sub(d.from) > 2*time.Second; noticeable || !keepsFailing {
				d.requests++
			} else {
				d.excuse(tickets[0])
			}
			return tickets, r.Latency, r.crash, d.answer.err()
		}
	}
	if r.broken && r.chance(r.SlowShare, tickets[0], 1) {
		return tickets, r.Slow, r.crash, nil
	}
	return tickets, r.Latency, r.crash, nil
}

// handle decides about one event at a receiver that is up.
func (r *receiver) handle(e *ticket) error {
	if second := time.Now().Truncate(time.Second); second.After(r.second) {
		r.second, r.admitted = second, 0
	}
	switch {
	case !r.broken:
	case e.fails != "":
		return e.fails.err()
	case r.chance(r.RandomShare, e, 2):
		e.unlucky++
		return r.RandomAnswer.err()
	case r.Capacity > 0 && r.admitted >= r.Capacity:
		return r.DownAnswer.err()
	}
	r.admitted++
	if !e.accepted.IsZero() {
		e.duplicate = true
		return nil
	}
	e.accepted = time.Now()
	for earlier := e.before; earlier != nil; earlier = earlier.before {
		earlier.overtaken = earlier.overtaken || earlier.accepted.IsZero()
	}
	return nil
}

// batchClient is an adapter that sends a call as one request, whose entries fail separately.
type batchClient struct{ receiver *receiver }

func (c batchClient) Publish(ctx context.Context, events []relay.Event) []error {
	return c.receiver.request(ctx, events)
}

func (batchClient) Close(context.Context) error { return nil }

// queueClient is a [relay.Queuer] that sends one request for each event. It only classifies: a
// failure does not keep it from sending the other keys of a call.
type queueClient struct {
	receiver *receiver
	slots    chan struct{}
}

func (c queueClient) Concurrency() int { return cap(c.slots) }

func (queueClient) Close(context.Context) error { return nil }

func (c queueClient) Publish(ctx context.Context, events []relay.Event) []error {
	end, _ := ctx.Deadline()
	timeout := relay.RequestTimeout(ctx)
	starting, cancel := context.WithTimeout(ctx, max(time.Until(end)-timeout, timeout/50))
	defer cancel()
	var chains [][]int
	chainOf := map[string]int{}
	for i, e := range events {
		if _, known := chainOf[e.Key]; !known || e.Key == "" {
			chainOf[e.Key], chains = len(chains), append(chains, nil)
		}
		chains[chainOf[e.Key]] = append(chains[chainOf[e.Key]], i)
	}
	errs := make([]error, len(events))
	var sending sync.WaitGroup
	for _, chain := range chains {
		sending.Go(func() {
			var err error
			for _, i := range chain {
				if err == nil {
					err = c.send(ctx, starting.Done(), events[i])
				} else if !errors.Is(err, relay.ErrNotSent) {
					err = relay.ErrHeld
				}
				errs[i] = err
			}
		})
	}
	sending.Wait()
	return errs
}

func (c queueClient) send(ctx context.Context, tooLate <-chan struct{}, e relay.Event) error {
	select {
	case <-tooLate:
		return relay.ErrNotSent
	default:
	}
	select {
	case <-tooLate:
		return relay.ErrNotSent
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
		return c.receiver.request(ctx, []relay.Event{e})[0]
	}
}
