package wire_test

import (
	"bytes"
	"errors"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/wire"
)

// TestDecode_IsTheTwinOfEncode: what an event had before is what it has after.
func TestDecode_IsTheTwinOfEncode(t *testing.T) {
	t.Parallel()
	created := time.Date(2026, 3, 1, 12, 30, 0, 123456000, time.UTC)
	for name, e := range map[string]wire.Event{
		"all of it": {
			Identity: "0198-1", Database: "shop 1", Topic: "orders/ü 1", Key: "order/ü 7", Type: "order.placed", ContentType: "application/json",
			SchemaVersion: 3, SubjectVersion: 1 << 40, Generation: 2, Payload: []byte(` {"n": 12345678901234567890.10 , "n": 1}` + "\n"),
			Headers: map[string]string{"tenant": "a b", "traceparent": "00-1-2-01", "tracestate": "x=y"}, Created: created,
		},
		"the least":              {Identity: "1", Database: "d", Type: "t", Payload: []byte("x"), ContentType: "text/plain"},
		"a tombstone":            {Identity: "1", Database: "d", Type: "t"},
		"no bytes":               {Identity: "1", Database: "d", Type: "t", ContentType: "text/plain", Payload: []byte{}},
		"bytes that are no text": {Identity: "1", Database: "d", Type: "t", ContentType: "application/json", Payload: []byte{0, 0xff, '"'}},
		"a payload that is an envelope": {
			Identity: "1", Database: "d", Type: "t", ContentType: "application/cloudevents+json",
			Payload: []byte(`{"specversion":"1.0","id":"2","source":"/other","type":"u","data":{"a":1}}`),
		},
		"an envelope with the event's own id": {
			Identity: "1", Database: "d", Type: "t", ContentType: "Application/CloudEvents+JSON; charset=utf-8",
			Payload: []byte(`{"specversion":"1.0","id":"1","source":"/other","type":"t","data":{"a":1}}`),
		},
		"an envelope that differs only in its time": {
			Identity: "1", Database: "d", Type: "t", ContentType: "application/cloudevents+json", Created: created,
			Payload: []byte(`{"specversion":"1.0","id":"1","source":"postrider/d","type":"t","time":"2026-03-01T12:30:00Z"}`),
		},
		"a broken envelope":          {Identity: "1", Database: "d", Type: "t", ContentType: "application/cloudevents+json", Payload: []byte(`{`)},
		"a payload like an envelope": {Identity: "1", Database: "d", Type: "t", ContentType: "application/json", Payload: []byte(`{"id":"2","data":{"a":[1,2]}}`)},
	} {
		for _, format := range []string{wire.CloudEvents, wire.Structured} {
			t.Run(format+"/"+name, func(t *testing.T) {
				t.Parallel()
				enc, err := wire.New(format, "")
				testutil.Must(t, err)
				m, err := enc.Encode(&e)
				testutil.Must(t, err)
				got, err := wire.Decode(m)
				testutil.Must(t, err)
				if !strings.HasPrefix(got.Source, "postrider/") {
					t.Errorf("source %q", got.Source)
				}
				if !reflect.DeepEqual(got.Event, e) {
					t.Errorf("got  %+v\nwant %+v", got.Event, e)
				}
			})
		}
	}
}

func TestDecode_KeepsForeignExtensions(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]wire.Message{
		"binary": {Headers: map[string]string{"CE-Specversion": "1.0", "ce-id": "1", "ce-source": "/other", "ce-type": "t", "ce-region": "eu"}},
		"structured": {
			ContentType: "application/cloudevents+json; charset=utf-8",
			Payload:     []byte("{\n \"specversion\" : \"1.0\", \"id\": \"1\", \"source\": \"/other\", \"type\":\"t\", \"region\":\"eu\", \"none\": null }\n"),
		},
	} {
		got, err := wire.Decode(m)
		if err != nil || got.Identity != "1" || got.Source != "/other" || got.Database != "" || got.Headers["ce-region"] != "eu" || len(got.Headers) != 1 {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestDecode_RefusesWhatIsNotOurs(t *testing.T) {
	t.Parallel()
	const structured = "application/cloudevents+json"
	for name, m := range map[string]wire.Message{
		"nothing":             {},
		"plain JSON":          {ContentType: "application/json", Payload: []byte(`{"id":"1"}`)},
		"no id":               {Headers: map[string]string{"ce-specversion": "1.0", "ce-type": "t"}},
		"another version":     {Headers: map[string]string{"ce-specversion": "0.3", "ce-id": "1"}},
		"an empty envelope":   {ContentType: structured},
		"half an envelope":    {ContentType: structured, Payload: []byte(`{"specversion":"1.0","id":"1"`)},
		"more than one":       {ContentType: structured, Payload: []byte(`{"specversion":"1.0","id":"1"}{}`)},
		"a list":              {ContentType: structured, Payload: []byte(`[{"specversion":"1.0","id":"1"}]`)},
		"data that is no b64": {ContentType: structured, Payload: []byte(`{"specversion":"1.0","id":"1","data_base64":"%"}`)},
	} {
		if got, err := wire.Decode(m); !errors.Is(err, wire.ErrForeign) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

// FuzzDecode: nothing from outside makes the decoder panic, and what it accepts
// arrives the same when it is sent again.
func FuzzDecode(f *testing.F) {
	f.Add("application/cloudevents+json", "", []byte(`{"specversion":"1.0","id":"1","type":"t","data": {"a": 1} }`))
	f.Add("application/cloudevents+json", "", []byte(`{"specversion":"1.0","id":"1","data_base64":"AA==","subject":"k"}`))
	f.Add("text/plain", "key", []byte("x"))
	f.Fuzz(func(t *testing.T, contentType, key string, payload []byte) {
		first, err := wire.Decode(wire.Message{
			ContentType: contentType, Payload: payload,
			Headers: map[string]string{"ce-specversion": "1.0", "ce-id": "1", "ce-source": "s", "ce-type": "t", "ce-subject": key},
		})
		if err != nil {
			t.Fatalf("a message with all required attributes: %v", err)
		}
		enc, err := wire.New(wire.CloudEvents, "s")
		testutil.Must(t, err)
		m, err := enc.Encode(&first.Event)
		if err != nil {
			return // a header that the format sets itself
		}
		again, err := wire.Decode(m)
		if err != nil || again.Identity != first.Identity || again.Key != first.Key || !bytes.Equal(again.Payload, first.Payload) {
			t.Errorf("%+v, %v, want %+v", again, err, first)
		}
	})
}

// FuzzRestore: values survive what a broker with plain headers does to them.
func FuzzRestore(f *testing.F) {
	f.Add("tenant", "a b\n")
	f.Fuzz(func(t *testing.T, name, value string) {
		headers, _ := wire.Restore(func(yield func(string, string) bool) {
			_ = yield("ce-id", wire.EncodeValue(value)) && yield(name, wire.EncodeValue(value)) && yield("postrider-encoded", name)
		})
		if headers["ce-id"] != value && !strings.EqualFold(name, "ce-id") {
			t.Errorf("%q became %q", value, headers["ce-id"])
		}
	})
}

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
	testutil.Must(t, err)
	m, err := enc.Encode(&e)
	testutil.Must(t, err)
	if !maps.Equal(e.Headers, headers) {
		t.Errorf("Encode changed the event's headers to %v", e.Headers)
	}
	got, err := wire.Decode(m)
	if err != nil || got.Identity != "1" || string(got.Payload) != "7" || !maps.Equal(got.Headers, map[string]string{"tenant": "a"}) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestEncode_TheTopicGivesWay(t *testing.T) {
	t.Parallel()
	enc, err := wire.New(wire.CloudEvents, "")
	testutil.Must(t, err)
	for name, e := range map[string]wire.Event{
		"a control character":     {Topic: "a\nb"},
		"bytes that are no text":  {Topic: "a\xff"},
		"too long":                {Topic: strings.Repeat("t", 256)},
		"the writer's attribute":  {Topic: "orders", Headers: map[string]string{"ce-outboxtopic": "mine"}},
		"the same in HTTP":        {Topic: "orders", Headers: map[string]string{"CE-OutboxTopic": "mine"}},
		"the same name in Kafka":  {Topic: "orders", Headers: map[string]string{"ce_outboxtopic": "mine"}},
		"the same name with MQTT": {Topic: "orders", Headers: map[string]string{"outboxtopic": "mine"}},
	} {
		m, err := enc.Encode(&e)
		if err != nil || m.Headers[wire.OutboxTopic] != e.Headers[wire.OutboxTopic] {
			t.Errorf("%s: headers %q, error %v", name, m.Headers, err)
		}
		for header, value := range e.Headers {
			if m.Headers[header] != value {
				t.Errorf("%s: the writer's header has become %q", name, m.Headers[header])
			}
		}
	}
}
