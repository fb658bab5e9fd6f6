package replaymark

import (
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/wire"
)

func TestNeeded_OnlyInTheFormatRaw(t *testing.T) {
	t.Parallel()
	for _, format := range []string{wire.CloudEvents, wire.Structured, wire.Raw, wire.Debezium, wire.Watermill} {
		encoder, err := wire.New(format, "")
		testutil.Must(t, err)
		for generation := range 2 {
			m, err := encoder.Encode(&wire.Event{
				Identity: "1", Topic: "orders", Generation: generation,
				ContentType: "application/cloudevents+json", Payload: []byte(`{"specversion":"1.0","id":"own","source":"/a","type":"t"}`),
			})
			testutil.Must(t, err)
			e := driver.Event{Generation: generation, Headers: m.Headers, ContentType: m.ContentType, Payload: m.Payload}
			if got := Needed(&e); got != (format == wire.Raw && generation > 0) {
				t.Errorf("%s, generation %d: %t", format, generation, got)
			}
		}
	}
}
