package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// Drain is the speed at which a backlog leaves.
type Drain struct {
	Events, Keys, Payload int
	Retention             time.Duration
	// History is the number of events that are in the history before the drain.
	History int
	// Held is the number of held events of other keys that stay in the outbox.
	Held int
	// OldSnapshot keeps a transaction open from before the backlog until after the drain.
	OldSnapshot bool

	burdener Burdener // set by Run
}

// DrainResult is what a Drain measured. A nil figure is not available.
type DrainResult struct {
	RawPerSecond   float64 `json:"raw_per_second"`
	RelayPerSecond float64 `json:"relay_per_second"`
	Ratio          float64 `json:"ratio"`
	// CPU and WAL are the cost of delivering an event, without that of writing it.
	CPU *float64 `json:"database_cpu_us_per_event"`
	WAL *float64 `json:"wal_bytes_per_event"`
}

// Run publishes the same messages raw, then writes the backlog and lets a relay
// drain it.
func (d Drain) Run(ctx context.Context, e *Env) (DrainResult, error) {
	var res DrainResult
	if d.burdener, _ = e.Tables.(Burdener); d.burdener == nil && (d.History > 0 || d.Held > 0 || d.OldSnapshot) {
		return res, errors.New("this kind of database does not support --history, --held and --old-snapshot")
	}
	broker, err := e.Broker()
	if err != nil {
		return res, err
	}
	defer broker.Close(ctx) //nolint:errcheck // everything was answered
	e.Log("raw: publishing %d events without a database", d.Events)
	raw, err := d.raw(ctx, e, broker)
	if err != nil {
		return res, fmt.Errorf("raw publish: %w", err)
	}
	if err := e.Tables.Empty(ctx); err != nil {
		return res, err
	}
	if err := d.fillHistory(ctx, e); err != nil {
		return res, fmt.Errorf("fill the history: %w", err)
	}
	if err := d.hold(ctx, e); err != nil {
		return res, fmt.Errorf("write the held events: %w", err)
	}
	if res, err = d.drain(ctx, e, broker); err != nil {
		return res, err
	}
	if err := d.checkHeld(ctx); err != nil {
		return res, err
	}
	res.RawPerSecond = perSecond(d.Events, raw)
	res.Ratio = res.RelayPerSecond / res.RawPerSecond
	return res, e.Tables.Empty(ctx)
}

// drain writes the backlog and measures the relay.
func (d Drain) drain(ctx context.Context, e *Env, broker relay.Broker) (res DrainResult, err error) {
	m := e.newMeter(ctx)
	if d.OldSnapshot {
		var end func() error
		if end, err = d.burdener.OpenSnapshot(ctx); err != nil {
			return res, fmt.Errorf("open the old snapshot: %w", err)
		}
		defer func() { err = errors.Join(err, end()) }()
	}
	e.Log("writing a backlog of %d events", d.Events)
	if err := (batch{events: d.Events, keys: d.Keys, keyPrefix: "key-", payload: d.Payload}).fill(ctx, e); err != nil {
		return res, fmt.Errorf("write the backlog: %w", err)
	}
	e.Log("draining")
	before := m.read(ctx)
	took, err := e.deliver(ctx, d.Retention, broker, d.Events)
	if err != nil {
		return res, err
	}
	used := m.since(ctx, before)
	return DrainResult{RelayPerSecond: perSecond(d.Events, took), CPU: m.cpuMicros(used, d.Events), WAL: m.walBytes(used, d.Events)}, nil
}

// raw publishes the messages that the relay will publish.
func (d Drain) raw(ctx context.Context, e *Env, broker relay.Broker) (time.Duration, error) {
	encoder, err := wire.New(wire.CloudEvents, "")
	if err != nil {
		return 0, err
	}
	payload := filler(d.Payload)
	const each = 4000
	var took time.Duration
	for sent := 0; sent < d.Events; sent += each {
		events := make([]relay.Event, min(each, d.Events-sent))
		for i := range events {
			id := outbox.NewID().String()
			key := fmt.Sprintf("key-%d", (sent+i)%d.Keys)
			m, err := encoder.Encode(&wire.Event{
				Identity: id, Database: "bench", Topic: Topic, Key: key, Type: "bench",
				ContentType: "application/json", Payload: payload, Created: time.Now(),
			})
			if err != nil {
				return 0, err
			}
			events[i] = relay.Event{
				Identity: id, DedupID: id, Database: "bench", Topic: Topic, Destination: Topic, Type: "bench",
				ContentType: m.ContentType, Headers: m.Headers, Payload: m.Payload,
			}
		}
		began := time.Now()
		if err := d.send(ctx, e, broker, events); err != nil {
			return 0, err
		}
		took += time.Since(began)
	}
	return took, nil
}

func (d Drain) send(ctx context.Context, e *Env, broker relay.Broker, events []relay.Event) error {
	if e.Raw != nil {
		return e.Raw(ctx, events)
	}
	return errors.Join(broker.Publish(ctx, events)...)
}

// Burdener is implemented by tables that can be put into the states that could slow a drain
// down: a large history, many held events, and an old snapshot.
type Burdener interface {
	// TruncateOutbox frees the space of the outbox's deleted rows.
	TruncateOutbox(ctx context.Context) error
	// Hold gives a state to all events that are not held yet.
	Hold(ctx context.Context, state storeapi.Held) error
	CountHeld(ctx context.Context) (int, error)
	// OpenSnapshot keeps a snapshot open until end is called.
	OpenSnapshot(ctx context.Context) (end func() error, err error)
}

// fillHistory lets a relay deliver events without a payload to a broker that discards them.
// The history thus has exactly the form that the store gives it.
func (d Drain) fillHistory(ctx context.Context, e *Env) error {
	const each = 500_000
	for done := 0; done < d.History; done += each {
		e.Log("filling the history: %d of %d events", done, d.History)
		b := batch{events: min(each, d.History-done), keys: d.Keys, keyPrefix: "old-"}
		if err := b.fill(ctx, e); err != nil {
			return err
		}
		if _, err := e.deliver(ctx, d.Retention, discard{}, b.events); err != nil {
			return err
		}
		// Otherwise the deleted rows would be a second burden.
		if err := d.burdener.TruncateOutbox(ctx); err != nil {
			return err
		}
	}
	return nil
}

// discard is a broker that accepts every event.
type discard struct{}

// Publish implements relay.Broker.
func (discard) Publish(_ context.Context, events []relay.Event) []error {
	return make([]error, len(events))
}

// Close implements relay.Broker.
func (discard) Close(context.Context) error { return nil }

// heldKeys is the largest number of keys that the held events have.
const heldKeys = 1000

// hold writes held events into the empty outbox. The first event of each key is blocked, and
// the others wait behind it. They have the backlog's topic, so a fetch has to pass them.
func (d Drain) hold(ctx context.Context, e *Env) error {
	if d.Held == 0 {
		return nil
	}
	e.Log("writing %d held events", d.Held)
	keys := min(d.Held, heldKeys)
	for _, part := range []struct {
		state  storeapi.Held
		events int
	}{{storeapi.HeldBlocked, keys}, {storeapi.HeldBehind, d.Held - keys}} {
		if err := (batch{events: part.events, keys: keys, keyPrefix: "held-", payload: d.Payload}).fill(ctx, e); err != nil {
			return err
		}
		if err := d.burdener.Hold(ctx, part.state); err != nil {
			return err
		}
	}
	return nil
}

// checkHeld fails if the relay has released held events, which it would count as the backlog's.
func (d Drain) checkHeld(ctx context.Context) error {
	if d.Held == 0 {
		return nil
	}
	held, err := d.burdener.CountHeld(ctx)
	if err == nil && held != d.Held {
		err = fmt.Errorf("%d of %d events are still held after the drain", held, d.Held)
	}
	return err
}

// A batch is a number of events that are written into the outbox in bulk.
type batch struct {
	events, keys int
	keyPrefix    string
	payload      int // bytes
}

// filler returns a payload of random letters. PostgreSQL would compress a large payload of one
// repeated letter to almost nothing, which would hide its cost.
func filler(size int) []byte {
	random := rand.New(rand.NewPCG(1, 1))
	payload := make([]byte, size)
	for i := range payload {
		payload[i] = 'a' + byte(random.IntN(26))
	}
	return payload
}

// Loader is implemented by tables that can be filled faster than through a writer.
type Loader interface {
	// Generate makes the server write events of [Topic]. It may return [errors.ErrUnsupported].
	Generate(ctx context.Context, events, keys int, keyPrefix string, payload []byte) error
	// Analyze updates the statistics of the outbox.
	Analyze(ctx context.Context) error
}

// fill writes the events in the fastest way that the database has.
func (b batch) fill(ctx context.Context, e *Env) error {
	loader, ok := e.Tables.(Loader)
	if !ok {
		return b.write(ctx, e)
	}
	err := loader.Generate(ctx, b.events, b.keys, b.keyPrefix, filler(b.payload))
	if errors.Is(err, errors.ErrUnsupported) {
		err = b.write(ctx, e)
	}
	if err != nil {
		return err
	}
	return loader.Analyze(ctx)
}

// write is fill for a database that has no statement for it.
func (b batch) write(ctx context.Context, e *Env) error {
	w, err := e.Writer(max(b.payload, 1))
	if err != nil {
		return err
	}
	payload := filler(b.payload)
	for from := 0; from < b.events; from += 5000 {
		events := make([]outbox.Event, min(5000, b.events-from))
		for i := range events {
			events[i] = outbox.Event{Topic: Topic, Key: b.keyPrefix + strconv.Itoa((from+i)%b.keys), Type: "bench", Payload: payload}
		}
		if err := commitEvents(ctx, w, events); err != nil {
			return err
		}
	}
	return nil
}
