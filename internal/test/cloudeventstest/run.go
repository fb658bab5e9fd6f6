//go:build unix

package cloudeventstest

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"maps"
	"os/exec"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/wire"
)

//go:embed read.py
var script string

// Binding names a protocol binding of the SDK.
type Binding string

// The bindings that tests can ask for.
const (
	HTTP     Binding = "http"
	Kafka    Binding = "kafka"
	RabbitMQ Binding = "rabbitmq"
)

// Message is a message as the protocol's own client received it.
type Message struct {
	Headers map[string]string
	// ContentType is set only if the protocol has a place for it outside of the headers.
	ContentType string
	Body        []byte
}

// sdkEvent is what the SDK makes of a message.
type sdkEvent struct {
	Attributes map[string]string
	Data       []byte
}

// patience is how long Run retries a publish, for a server that has just started.
const patience = 4 * time.Minute

// Run publishes events in both CloudEvents formats, and checks every attribute and the
// data that the SDK finds in them. read returns all messages at the destination, in order.
func Run(t *testing.T, binding Binding, b driver.Broker, destination string, read func() []Message) {
	t.Helper()
	python := testenv.Cached(t, "cloudevents/bin/python3")
	var want []sdkEvent
	for _, format := range []string{wire.CloudEvents, wire.Structured} {
		for _, s := range samples(format) {
			publish(t, b, destination, format, &s.event)
			want = append(want, sdkEvent{s.attributes, s.event.Payload})
		}
	}
	got := readWithSDK(t, python, binding, read())
	if len(got) != len(want) {
		t.Fatalf("%d events, want %d", len(got), len(want))
	}
	for i := range want {
		if !maps.Equal(got[i].Attributes, want[i].Attributes) || !bytes.Equal(got[i].Data, want[i].Data) {
			t.Errorf("the SDK reads %q\nwant          %q", got[i], want[i])
		}
	}
}

func publish(t *testing.T, b driver.Broker, destination, format string, e *wire.Event) {
	t.Helper()
	enc, err := wire.New(format, "")
	testutil.Must(t, err)
	m, err := enc.Encode(e)
	testutil.Must(t, err)
	events := []driver.Event{{
		Identity: e.Identity, DedupID: e.Identity, Topic: destination, Key: e.Key, Destination: destination,
		Headers: m.Headers, ContentType: m.ContentType, Payload: m.Payload,
	}}
	for deadline := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
		err := b.Publish(t.Context(), events)[0]
		if err == nil {
			return
		}
		if !errclass.IsUnavailable(err) || time.Now().After(deadline) {
			t.Fatalf("publish %s: %v", e.Identity, err)
		}
	}
}

func readWithSDK(t *testing.T, python string, binding Binding, messages []Message) (events []sdkEvent) {
	t.Helper()
	input, err := json.Marshal(messages)
	testutil.Must(t, err)
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), python, "-B", "-c", script, string(binding))
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), &stderr
	output, err := cmd.Output()
	if err != nil {
		t.Fatalf("the SDK cannot read the messages: %v\n%s", err, &stderr)
	}
	testutil.Must(t, json.Unmarshal(output, &events))
	return events
}

// sample is an event with the attributes that the SDK must find.
type sample struct {
	event      wire.Event
	attributes map[string]string
}

// samples returns events whose ids begin with a prefix.
func samples(prefix string) []sample {
	const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	all := []sample{
		{
			wire.Event{
				Identity: "json", ContentType: "application/json; charset=utf-8", Payload: []byte(`{"n":1}`),
				Key: `order 7/ü 100%25 "x"`, Generation: 2, SchemaVersion: 3, SubjectVersion: 1 << 40,
				Headers: map[string]string{"tenant": "a b", "traceparent": trace},
			},
			map[string]string{
				"datacontenttype": "application/json; charset=utf-8", "subject": `order 7/ü 100%25 "x"`,
				"generation": "2", "dataschemaversion": "3", "subjectversion": "1099511627776", "traceparent": trace,
			},
		},
		{
			wire.Event{Identity: "bytes", ContentType: "application/octet-stream", Payload: []byte{0, 0xff, '"'}},
			map[string]string{"datacontenttype": "application/octet-stream"},
		},
		{wire.Event{Identity: "tombstone", Key: "k"}, map[string]string{"subject": "k"}},
	}
	for i := range all {
		e := &all[i].event
		e.Identity = prefix + "-" + e.Identity
		e.Database, e.Topic, e.Type = "shop", "orders", "order.placed"
		e.Created = time.Date(2026, 3, 1, 12, 30, 0, 123456000, time.UTC)
		maps.Copy(all[i].attributes, map[string]string{
			"specversion": "1.0", "id": e.Identity, "source": "postrider/shop", "type": "order.placed",
			"time": "2026-03-01T12:30:00.123456+00:00", "outboxtopic": "orders",
		})
	}
	return all
}
