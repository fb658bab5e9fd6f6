package wire_test

import (
	"testing"

	"github.com/postrider/postrider/wire"
)

func TestPlainFormatsMarkOnlyAReplay(t *testing.T) {
	for _, format := range []string{wire.Debezium, wire.Watermill} {
		encoder, err := wire.New(format, "")
		if err != nil {
			t.Fatal(err)
		}
		for generation, want := range []string{"", "1"} {
			m, err := encoder.Encode(&wire.Event{Identity: "17", Topic: "orders", Generation: generation})
			if err != nil || m.Headers["postrider-generation"] != want || len(m.Headers) != 1+generation {
				t.Errorf("%s, generation %d: headers %v, %v", format, generation, m.Headers, err)
			}
		}
	}
}
