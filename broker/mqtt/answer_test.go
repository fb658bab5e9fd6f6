package mqtt_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/mqtt"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// TestNoAck_FreesTheWay: a server that never answers some messages, as those that
// throttle do, and goes on with the connection: what it owes must not use up its
// Receive Maximum for ever.
func TestNoAck_FreesTheWay(t *testing.T) {
	t.Parallel()
	const window = 3
	left := window
	b := newBroker(t, mqtt.Config{KeepAlive: 2 * time.Second, URL: "mqtt://" + answering(t, window, func() (code byte, answered bool) {
		left--
		return 0, left < 0
	})})
	for range window {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		if err := b.Publish(ctx, []relay.Event{event("e", "a", nil)})[0]; err == nil || relay.IsPermanent(err) || relay.IsRejected(err) {
			t.Errorf("no ack: %v, want an error of unknown fate", err)
		}
		cancel()
	}
	adaptertest.WaitFor(t, "the next event is accepted", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		return b.Publish(ctx, []relay.Event{event("e", "a", nil)})[0] == nil
	})
}

func TestNoAck_EventsThatQueueForAPlaceLeaveTheConnectionAlone(t *testing.T) {
	t.Parallel()
	received, release := make(chan struct{}), make(chan struct{})
	note := sync.OnceFunc(func() { close(received) })
	b := newBroker(t, mqtt.Config{KeepAlive: time.Hour, URL: "mqtt://" + answering(t, 1, func() (code byte, answered bool) {
		note()
		<-release
		return 0, true
	})})
	first := make(chan error)
	go func() { first <- b.Publish(t.Context(), []relay.Event{event("first", "a", nil)})[0] }()
	<-received
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := b.Publish(ctx, []relay.Event{event("second", "b", nil)})[0]; err == nil {
		t.Error("an event without a place is accepted")
	}
	close(release)
	if err := <-first; err != nil {
		t.Error(err)
	}
}

// TestNoCause_CountsNothing: VerneMQ answers each message with 0x83 while its cluster
// is split or overloaded. That must make no dead letter.
func TestNoCause_CountsNothing(t *testing.T) {
	t.Parallel()
	codes := []byte{0x80, 0x83, 0}
	b := newBroker(t, mqtt.Config{URL: "mqtt://" + answering(t, 100, func() (code byte, answered bool) {
		code, codes = codes[0], append(codes[1:], 0)
		return code, true
	})})
	for range 2 {
		if err := publishOne(t, b, event("e", "a", nil)); err == nil || relay.IsPermanent(err) || relay.IsRejected(err) {
			t.Errorf("%v, want an error that is not the event's", err)
		}
	}
	if err := publishOne(t, b, event("e", "a", nil)); err != nil {
		t.Error(err)
	}
}

// answering is a server that serves one connection at a time, with a Receive Maximum,
// and asks the test for the answer to each message.
func answering(t *testing.T, window uint16, answer func() (code byte, answered bool)) (addr string) {
	t.Helper()
	var serving sync.Mutex
	return adaptertest.Serve(t, func(conn net.Conn) {
		serving.Lock()
		defer serving.Unlock()
		for err := error(nil); err == nil; {
			err = reply(conn, window, answer)
		}
	})
}

func reply(conn net.Conn, window uint16, answer func() (code byte, answered bool)) error {
	p, err := packets.ReadPacket(conn)
	if err != nil {
		return err
	}
	var out *packets.ControlPacket
	switch p := p.Content.(type) {
	case *packets.Connect:
		out = packets.NewControlPacket(packets.CONNACK)
		out.Content.(*packets.Connack).Properties.ReceiveMaximum = &window
	case *packets.Pingreq:
		out = packets.NewControlPacket(packets.PINGRESP)
	case *packets.Publish:
		code, answered := answer()
		if !answered {
			return nil
		}
		out = packets.NewControlPacket(packets.PUBACK)
		ack := out.Content.(*packets.Puback)
		ack.PacketID, ack.ReasonCode = p.PacketID, code
	default:
		return nil
	}
	_, err = out.WriteTo(conn)
	return err
}

// TestS90_EventThatEndsTheConnection: Mosquitto ends the connection for a topic of
// more than 200 levels, which it does not announce. The event is found among its
// neighbours and becomes a dead letter; they are delivered.
func TestS90_EventThatEndsTheConnection(t *testing.T) {
	t.Parallel()
	server := testenv.StartMosquitto(t, testenv.MosquittoConfig{})
	b := newBroker(t, mqtt.Config{URL: server.URL(), AcceptDrops: true})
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
	b := newBroker(t, mqtt.Config{URL: server.URL(), AcceptDrops: true})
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

func TestPublish_AStalledEventFailsNoUnsentEvent(t *testing.T) {
	t.Parallel()
	var silent atomic.Bool
	b := newBroker(t, mqtt.Config{URL: "mqtt://" + answering(t, 1, func() (code byte, answered bool) { return 0, !silent.Load() })})
	adaptertest.StalledEvent(t, b, event("e", "a", nil), func() { silent.Store(true) })
}
