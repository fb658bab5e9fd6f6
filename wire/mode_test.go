package wire_test

import (
	"maps"
	"testing"

	"github.com/postrider/postrider/wire"
)

const envelopeType = "application/cloudevents+json"

// CloudEvents lets the sender of a structured message repeat attributes as headers.
func TestDecode_EnvelopeWithAttributesRepeatedAsHeaders(t *testing.T) {
	t.Parallel()
	envelope := []byte(`{"specversion":"1.0","id":"1","source":"/other","type":"t","time":"2026-03-01T13:30:00+01:00","data":7}`)
	for name, headers := range map[string]map[string]string{
		"none":                  nil,
		"some":                  {"ce-specversion": "1.0", "ce-id": "1"},
		"the required ones":     {"ce-specversion": "1.0", "ce-id": "1", "ce-source": "/other", "ce-type": "t"},
		"time in another zone":  {"ce-specversion": "1.0", "ce-id": "1", "ce-source": "/other", "ce-type": "t", "ce-time": "2026-03-01T12:30:00Z"},
		"with a trace of a hop": {"ce-specversion": "1.0", "ce-id": "1", "ce-source": "/other", "ce-type": "t", "ce-traceparent": "00-1-2-01"},
	} {
		got, err := wire.Decode(wire.Message{Headers: headers, ContentType: envelopeType, Payload: envelope})
		if err != nil || got.Identity != "1" || string(got.Payload) != "7" {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

// A writer that uses plain SQL can copy the headers of another CloudEvent into its event.
func TestDecode_StructuredWithAttributesOfAnotherEventAsHeaders(t *testing.T) {
	t.Parallel()
	headers := map[string]string{"CE-Specversion": "1.0", "ce-id": "other", "ce-source": "/other", "ce-type": "u", "tenant": "a"}
	e := wire.Event{Identity: "1", Database: "d", Type: "t", ContentType: "application/json", Payload: []byte("7"), Headers: maps.Clone(headers)}
	enc, err := wire.New(wire.Structured, "")
	must(t, err)
	m, err := enc.Encode(&e)
	must(t, err)
	if !maps.Equal(e.Headers, headers) {
		t.Errorf("Encode changed the event's headers to %v", e.Headers)
	}
	got, err := wire.Decode(m)
	if err != nil || got.Identity != "1" || string(got.Payload) != "7" || !maps.Equal(got.Headers, map[string]string{"tenant": "a"}) {
		t.Errorf("%+v, %v", got, err)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
