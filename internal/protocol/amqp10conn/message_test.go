package amqp10conn

import (
	"errors"
	"maps"
	"reflect"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/internal/test/testutil"
)

func TestRead_UnderstandsOtherSenders(t *testing.T) {
	t.Parallel()
	got := Read(&amqp.Message{ApplicationProperties: map[string]any{
		"cloudEvents:id": "1", "cloudEvents_time": time.Unix(1, 0), "cloudEvents_generation": int32(2), "raw": []byte{0xff}, "none": nil,
	}})
	want := map[string]string{"ce-id": "1", "ce-time": "1970-01-01T00:00:01Z", "ce-generation": "2", "raw": "/w=="}
	if !maps.Equal(got.Headers, want) || got.Payload != nil {
		t.Errorf("%+v", got)
	}
	for want, m := range map[string]*amqp.Message{
		"text": {Value: "text"}, "bytes": {Value: []byte("bytes")}, "two parts": {Data: [][]byte{[]byte("two "), []byte("parts")}}, "": {Data: [][]byte{nil}},
	} {
		if got := Read(m).Payload; got == nil || string(got) != want {
			t.Errorf("payload %q, want %q", got, want)
		}
	}
	var again amqp.Message
	body := map[string]any{"n": int64(1)}
	if testutil.Must(t, again.UnmarshalBinary(Read(&amqp.Message{Value: body}).Payload)); !reflect.DeepEqual(again.Value, body) {
		t.Errorf("a structured body became %v", again.Value)
	}
}

func TestExplain_QuotesNoMessage(t *testing.T) {
	t.Parallel()
	err := Explain(errors.Join(&amqp.Error{
		Condition: "failed", Description: "cannot store AMQPStandardMessage( [applicationProperties={card=4111}])", Info: map[string]any{"card": "4111"},
	}))
	if err.Error() != "failed: cannot store" {
		t.Error(err)
	}
}

func TestProperties_HaveWhatReadLeavesOut(t *testing.T) {
	t.Parallel()
	got := Properties(&amqp.Message{
		Header:                &amqp.MessageHeader{Priority: 4},
		Properties:            &amqp.MessageProperties{Subject: new("paid"), CorrelationID: amqp.UUID{1}, GroupSequence: new(uint32(0)), UserID: []byte("u")},
		Annotations:           amqp.Annotations{"x-routing-key": "order.paid"},
		ApplicationProperties: map[string]any{"none": nil, "n": 1},
	})
	want := map[string]string{
		"amqp-subject": "paid", "amqp-correlation-id": "01000000-0000-0000-0000-000000000000", "amqp-group-sequence": "0", "amqp-user-id": "u",
		"x-routing-key": "order.paid", "none": "",
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
