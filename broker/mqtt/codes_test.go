package mqtt

import (
	"cmp"
	"slices"
	"testing"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"

	"github.com/postrider/postrider/broker/internal/errclass"
	"github.com/postrider/postrider/relay"
)

// TestErrorCodes goes through every possible reason code of PUBACK and DISCONNECT.
func TestErrorCodes(t *testing.T) {
	t.Parallel()
	acks := map[byte]errclass.Class{
		packets.PubackSuccess:                     errclass.Accepted,
		packets.PubackNoMatchingSubscribers:       errclass.Unavailable,
		packets.PubackUnspecifiedError:            errclass.Unknown,
		packets.PubackImplementationSpecificError: errclass.Unknown,
		packets.PubackNotAuthorized:               errclass.Unavailable,
		packets.PubackTopicNameInvalid:            errclass.Permanent,
		packets.PubackPacketIdentifierInUse:       errclass.Unknown,
		packets.PubackQuotaExceeded:               errclass.Unavailable,
		packets.PubackPayloadFormatInvalid:        errclass.Permanent,
		// The standard has this code only for DISCONNECT, but servers use it in PUBACK too.
		packets.DisconnectPacketTooLarge: errclass.Permanent,
	}
	blaming := []byte{
		packets.DisconnectMalformedPacket, packets.DisconnectProtocolError, packets.DisconnectTopicNameInvalid,
		packets.DisconnectPacketTooLarge, packets.DisconnectPayloadFormatInvalid,
	}
	for n := range 256 {
		code, unlisted := byte(n), errclass.Unknown
		if code < 0x80 { // the standard's range for success
			unlisted = errclass.Accepted
		}
		got := errclass.Of(new(Broker).answer(&relay.Event{}, &paho.PublishResponse{ReasonCode: code}))
		if want := cmp.Or(acks[code], unlisted); got != want {
			t.Errorf("PUBACK with %s: %s, want %s", meaning(code), got, want)
		}
		if got, want := blames(code), slices.Contains(blaming, code); got != want {
			t.Errorf("DISCONNECT with %s blames the event: %t, want %t", meaning(code), got, want)
		}
	}
}
