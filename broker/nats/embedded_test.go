package nats_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/relay"
)

// TestServerLimit_MaxBufferedMsgs: a call above what a newer server lets wait for
// one stream (10,000) is not dropped in part: the broker sends it in portions.
func TestServerLimit_MaxBufferedMsgs(t *testing.T) {
	t.Parallel()
	s := newEmbedded(t)
	d := newTarget(t, s.ClientURL(), nats.Config{URL: s.ClientURL()})
	events := make([]relay.Event, 30_000)
	for i := range events {
		events[i] = event(string(rune('a'+i%26))+time.Duration(i).String(), d.Destination, []byte("x"))
	}
	for i, err := range d.Broker.Publish(patient(t), events) {
		if err != nil {
			t.Fatalf("event %d: %v", i, err)
		}
	}
	if n := len(d.Read(t)); n != len(events) {
		t.Errorf("%d messages of %d events", n, len(events))
	}
}

// newEmbedded runs the nats-server of go.mod in this process, for tests of what older
// versions do differently.
func newEmbedded(t testing.TB) *server.Server {
	t.Helper()
	s, err := server.NewServer(&server.Options{
		Host: "127.0.0.1", Port: -1, JetStream: true, StoreDir: t.TempDir(), NoLog: true, NoSigs: true,
		MaxPayload: 2 << 20, WriteDeadline: time.Minute,
	})
	must(t, err)
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	if !s.ReadyForConnections(patience) {
		t.Fatal("embedded server is not ready")
	}
	return s
}
