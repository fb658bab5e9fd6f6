package nats_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// TestRefusal_AccountQuota: a full account is an outage, not the event's fault.
func TestRefusal_AccountQuota(t *testing.T) {
	t.Parallel()
	s := testenv.StartNATS(t, testenv.NATSConfig{
		Extra: "accounts {A {jetstream {max_file: 100KB, max_mem: 1MB}, users: [{user: app, password: quota}]}}",
	})
	url := "nats://app:quota@" + s.Addr()
	d := newTarget(t, url, nats.Config{URL: url})
	var err error
	for n := 0; err == nil && n < 100; n++ {
		err = d.Broker.Publish(patient(t), []relay.Event{event(fmt.Sprint(n), d.Destination, make([]byte, 10<<10))})[0]
	}
	if !relay.IsUnavailable(err) || !strings.Contains(err.Error(), "10002") || relay.HintOf(err) == "" {
		t.Errorf("%v (hint %q), want 10002 as unavailable with a hint", err, relay.HintOf(err))
	}
}

// TestRefusal_SealedStream: a sealed stream refuses every event.
func TestRefusal_SealedStream(t *testing.T) {
	t.Parallel()
	url := newEmbedded(t).ClientURL()
	js := connect(t, url)
	cfg := jetstream.StreamConfig{Name: "SEALED", Subjects: []string{"sealed"}}
	makeStream(t, js, cfg)
	cfg.Sealed = true
	if _, err := js.UpdateStream(patient(t), cfg); err != nil {
		t.Fatal(err)
	}
	err := publishOne(t, newBroker(t, nats.Config{URL: url}), event("e", "sealed", nil))
	if !relay.IsUnavailable(err) || !strings.Contains(err.Error(), "10109") || relay.HintOf(err) == "" {
		t.Errorf("%v (hint %q), want 10109 as unavailable with a hint", err, relay.HintOf(err))
	}
}
