package vectors

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/postrider/postrider/wire"
)

// Message is a message as a broker's client returns it.
type Message struct {
	Transport      string
	Topic          Text
	Headers        Headers
	Body           *Text
	ContentType    Text             `json:"content_type"`
	IntegerHeaders map[string]int64 `json:"integer_headers"`
}

// WireCase is a case of wire.json.
type WireCase struct {
	Name     string
	Receiver struct {
		Secrets []string
		Now     int64
	}
	Message Message
	Event   *Decoded
	Error   string
}

// Decoded is the event that a message holds.
type Decoded struct {
	ID, Source, Type, Key Text
	ContentType           Text `json:"content_type"`
	Payload               *Text
	Headers               Headers
	SchemaVersion         int   `json:"schema_version"`
	SubjectVersion        int64 `json:"subject_version,string"`
	Created               time.Time
	Replay                int
}

// Check decodes m, which a transport's code has made of the case's message, and fails t
// unless the result is the case's event or error.
func (c *WireCase) Check(t testing.TB, m wire.Message) {
	t.Helper()
	r, err := wire.Decode(m)
	if c.Error == "foreign" && errors.Is(err, wire.ErrForeign) {
		return
	}
	if err != nil || c.Error != "" {
		t.Fatalf("error %v, want %q", err, c.Error)
	}
	got := Decoded{
		ID: Text(r.Identity), Source: Text(r.Source), Type: Text(r.Type), Key: Text(r.Key),
		ContentType: Text(r.ContentType), Headers: Headers{},
		SchemaVersion: r.SchemaVersion, SubjectVersion: r.SubjectVersion, Created: r.Created, Replay: r.Generation,
	}
	if r.Payload != nil {
		got.Payload = new(Text(r.Payload))
	}
	for name, value := range r.Headers {
		got.Headers[name] = Text(value)
	}
	if !reflect.DeepEqual(&got, c.Event) {
		t.Errorf("got  %+v, payload %q\nwant %+v, payload %q", got, r.Payload, *c.Event, c.Event.Payload.Bytes())
	}
}
