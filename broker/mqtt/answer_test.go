package mqtt_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/mqtt"
	"github.com/postrider/postrider/relay"
)

// TestNoAck_FreesTheWay: a server that never answers some messages, as those that
// throttle do, and goes on with the connection: what it owes must not use up its
// Receive Maximum for ever.
func TestNoAck_FreesTheWay(t *testing.T) {
	t.Parallel()
	const window = 3
	left := window
	b := newBroker(t, mqtt.Config{URL: "mqtt://" + answering(t, window, func() (code byte, answered bool) {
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
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		return b.Publish(ctx, []relay.Event{event("e", "a", nil)})[0] == nil
	})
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
