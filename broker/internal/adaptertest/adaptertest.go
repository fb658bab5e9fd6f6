// Package adaptertest has the helpers that the adapters' own tests share. The conformance
// suite for all adapters is package brokertest.
package adaptertest

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// Patience is how long a test waits for something that must happen. It is not a limit on
// speed, because the machine may be busy.
const Patience = 4 * time.Minute

// Open creates a broker, and closes it when the test ends.
func Open[C any, B relay.Broker](t testing.TB, newBroker func(C) (B, error), cfg C) B {
	t.Helper()
	b, err := newBroker(cfg)
	testutil.Must(t, err)
	t.Cleanup(func() { _ = b.Close(context.Background()) })
	return b
}

// Behind gives a target the faults of the proxy that its broker connects through. The
// function restart restarts the server. It is nil if the server cannot be restarted.
func Behind(proxy *testenv.FaultProxy, d *brokertest.Target, restart func()) *brokertest.Faulty {
	return &brokertest.Faulty{
		Target:   *d,
		Restart:  restart,
		Pause:    proxy.Pause,
		Refuse:   proxy.Refuse,
		Resume:   func() { proxy.Resume(); proxy.Cut() },
		LoseAcks: proxy.DropReplies,
		FindAcks: proxy.Resume,
		Cut:      proxy.Cut,
		Mute:     func() { proxy.Mute(func([]byte) bool { return false }) },
		Distance: func(roundTrip time.Duration) func() int {
			proxy.SetDelay(roundTrip / 2)
			return proxy.RoundTrips
		},
	}
}

// Event returns a text event of the topic "topic".
func Event(id, key, destination string, payload []byte) relay.Event {
	return relay.Event{
		Identity: id, DedupID: id, Topic: "topic", Key: key, Destination: destination,
		ContentType: "text/plain", Payload: payload, Headers: map[string]string{"ce-id": id},
	}
}

// PublishOne publishes one event and returns its result.
func PublishOne(t testing.TB, b relay.Broker, e relay.Event) error {
	return b.Publish(t.Context(), []relay.Event{e})[0]
}

// WriteFile replaces a file atomically, as a mounted secret is replaced. It returns path.
func WriteFile(t testing.TB, path, content string) string {
	t.Helper()
	testutil.Must(t, errors.Join(os.WriteFile(path+".new", []byte(content), 0o600), os.Rename(path+".new", path)))
	return path
}

// TempFile writes a new temporary file and returns its path.
func TempFile(t testing.TB, content string) string {
	t.Helper()
	return WriteFile(t, filepath.Join(t.TempDir(), "file"), content)
}

// WaitFor polls done until it returns true.
func WaitFor(t testing.TB, what string, done func() bool) {
	t.Helper()
	testutil.Within(t, Patience, what, done)
}

// RunRelay relays from db to b, with the other settings of cfg, until the test ends.
func RunRelay(t testing.TB, db *memory.Store, b relay.Broker, cfg relay.Config) *relay.Relay {
	t.Helper()
	cfg.Databases = []relay.Database{{Name: "db", Store: db.Connect()}}
	cfg.Brokers = map[string]relay.Broker{"default": b}
	r, err := relay.New(cfg)
	testutil.Must(t, err)
	done := make(chan error, 1)
	go func() { done <- r.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Errorf("relay: %v", err)
		}
	})
	return r
}

// PatientConfig returns relay settings with one route, under which a busy machine causes
// neither a publish timeout nor a lost lease.
func PatientConfig(route relay.Route) relay.Config {
	return relay.Config{Routes: []relay.Route{route}, PublishTimeout: time.Minute, Lease: 5 * time.Minute}
}

// Serve runs a fake server on a loopback port until the test ends, and returns its
// address. Each connection is closed when handle returns or the test ends.
func Serve(t testing.TB, handle func(net.Conn)) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	testutil.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); running.Wait() })
	running.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			running.Go(func() {
				defer context.AfterFunc(t.Context(), func() { _ = conn.Close() })()
				handle(conn)
				_ = conn.Close()
			})
		}
	})
	return l.Addr().String()
}

// SilentServer checks that a server which accepts connections and never answers blocks
// Publish no longer than its context lasts. The function open returns a broker for addr.
func SilentServer(t *testing.T, open func(addr string) relay.Broker) {
	t.Helper()
	proxy := testenv.Proxy(t, testenv.UnusedAddr(t))
	proxy.Pause()
	b := open(proxy.Addr())
	ctx, cancel := context.WithCancel(t.Context())
	results := make(chan error, 3)
	for range 3 {
		go func() { results <- b.Publish(ctx, []relay.Event{Event("e", "", "x", nil)})[0] }()
	}
	cancel()
	for range 3 {
		if err := <-results; err == nil || relay.IsPermanent(err) {
			t.Errorf("%v, want an error that is not the event's", err)
		}
	}
}

// HandsBack checks a broker that needs a round trip for each event of a busy key. A call with
// more events than fit in its time must return the rest unsent, instead of timing out.
func HandsBack(t *testing.T, b relay.Broker, proxy *testenv.FaultProxy, destination string, stored func() int) {
	t.Helper()
	const oneWay, timeout = 10 * time.Millisecond, 4 * time.Second
	proxy.SetDelay(oneWay)
	events := make([]relay.Event, timeout/oneWay)
	for i := range events {
		events[i] = Event(strconv.Itoa(i), "k", destination, nil)
	}
	testutil.Must(t, PublishOne(t, b, events[0]))
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	errs := b.Publish(ctx, events[1:])
	accepted := slices.IndexFunc(errs, func(err error) bool { return err != nil })
	if accepted < 1 || !errors.Is(errs[accepted], relay.ErrNotSent) || !errors.Is(errs[len(errs)-1], relay.ErrHeld) {
		t.Fatalf("%q, want some events accepted, and the rest not sent", slices.Compact(errs))
	}
	if n := stored() - 1; n != accepted {
		t.Errorf("%d events stored, and %d accepted", n, accepted)
	}
}

// StalledEvent checks that an event which gets no answer fails no event that waited for its turn.
// The broker must send copies of e one at a time. After stall, the server must not answer.
func StalledEvent(t *testing.T, b relay.Broker, e relay.Event, stall func()) {
	t.Helper()
	testutil.Must(t, PublishOne(t, b, e))
	stall()
	var events []relay.Event
	for i, key := range []string{"a", "b", "c", "d", "d"} {
		e.Key, e.Identity, e.DedupID = key, strconv.Itoa(i), strconv.Itoa(i)
		events = append(events, e)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	errs := b.Publish(ctx, events)
	if errs[0] == nil || errors.Is(errs[0], relay.ErrNotSent) || !errors.Is(errs[3], relay.ErrNotSent) || !errors.Is(errs[4], relay.ErrHeld) {
		t.Errorf("%q, want the first key failed, and the last key not sent and held", errs)
	}
}
