package nats_test

import (
	"crypto/rand"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/consumer/nats"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestLog_SharesTheClientsConnection(t *testing.T) {
	t.Parallel()
	url, name, calls := sharedServer(t), rand.Text(), 0
	makeStream(t, connect(t, url), jetstream.StreamConfig{Name: name, Subjects: []string{name}})
	js := connect(t, url)
	_, err := js.Publish(t.Context(), name, nil)
	testutil.Must(t, err)
	client, err := nats.New(nats.Config{Stream: name, Consumer: "billing", Connect: func() (jetstream.JetStream, error) {
		calls++
		return js, nil
	}})
	testutil.Must(t, err)
	_, err = client.Receive(t.Context(), 1)
	testutil.Must(t, err)
	log := client.Log()
	all, err := log.Partitions(t.Context())
	if log.Close(); err != nil || len(all) != 1 || calls != 1 || js.Conn().IsClosed() {
		t.Errorf("partitions %+v, %v after %d calls of Connect, and the connection is %v", all, err, calls, js.Conn().Status())
	}
	if testutil.Must(t, client.Close(t.Context())); !js.Conn().IsClosed() {
		t.Error("the client has left its connection open")
	}
}
