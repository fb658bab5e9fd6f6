package mqtt_test

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/mqtt"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// TestS90_EventThatEndsTheConnection: Mosquitto ends the connection for a topic of
// more than 200 levels, which it does not announce. The event is found among its
// neighbours and becomes a dead letter; they are delivered.
func TestS90_EventThatEndsTheConnection(t *testing.T) {
	t.Parallel()
	server := testenv.StartMosquitto(t, testenv.MosquittoConfig{})
	b := newBroker(t, mqtt.Config{URL: server.URL()})
	db := startRelay(t, b, relay.Route{OnFailure: relay.OnFailureDeadLetter})
	deep := "s90" + strings.Repeat("/x", 250)
	insert(db, deep, 1)
	insert(db, "s90", 200)
	adaptertest.WaitFor(t, "the culprit is dead, the others are delivered", func() bool {
		return len(db.Dead()) == 1 && len(db.Delivered()) == 200
	})
	if dead := db.Dead()[0]; dead.Row.Topic != deep || !strings.Contains(dead.Cause, "ends the connection") {
		t.Errorf("dead letter of topic %.10s: %s", dead.Row.Topic, dead.Cause)
	}
}

// TestTrial_BlamesNobodyElse: the culprit is sent alone, as the relay's probes are,
// and then with others: only the culprit is a permanent failure.
func TestTrial_BlamesNobodyElse(t *testing.T) {
	t.Parallel()
	server := testenv.StartMosquitto(t, testenv.MosquittoConfig{})
	b := newBroker(t, mqtt.Config{URL: server.URL()})
	const culprit = 20
	events := make([]relay.Event, 50)
	for i := range events {
		events[i] = event(string(rune('a'+i)), "trial", nil)
	}
	events[culprit].Destination += strings.Repeat("/x", 250)
	adaptertest.WaitFor(t, "the culprit is blamed", func() bool {
		err := publishOne(t, b, events[culprit])
		if err == nil {
			t.Fatal("accepted: this server has no limit of levels")
		}
		return relay.IsPermanent(err)
	})
	blamed := false
	adaptertest.WaitFor(t, "the culprit is blamed among others", func() bool {
		for i, err := range b.Publish(t.Context(), events) {
			if final := relay.IsPermanent(err) || relay.IsRejected(err); final && i != culprit {
				t.Fatalf("event %d is blamed: %v", i, err)
			} else if final {
				blamed = true
			}
		}
		return blamed
	})
}
