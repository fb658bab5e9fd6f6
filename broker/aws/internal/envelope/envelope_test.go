package envelope

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// TestWrap fixes the format, which consumers in other languages read.
func TestWrap(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		payload []byte
		over    Transport
		want    string
	}{
		{[]byte(`{"a": 1}`), Verbatim, `,"data":{"a": 1}`},
		{[]byte(`{"a": 1}`), Parsed, `,"data":{"a": 1},"data_base64":"eyJhIjogMX0="`},
		{[]byte("[1]\n"), Verbatim, `,"data":[1],"data_base64":"WzFdCg=="`},
		{[]byte("null"), Verbatim, `,"data_base64":"bnVsbA=="`},
		{[]byte{0xff}, Verbatim, `,"data_base64":"/w=="`},
		{[]byte{}, Verbatim, `,"data_base64":""`},
		{nil, Parsed, ``},
	} {
		got, err := Wrap(&relay.Event{Headers: map[string]string{"b": "<", "a": ""}, ContentType: "t", Payload: c.payload}, c.over)
		if want := `{"headers":{"a":"","b":"<"},"content_type":"t"` + c.want + "}"; err != nil || string(got) != want {
			t.Errorf("%s, %v; want %s", got, err, want)
		}
	}
}

func TestWrap_CarriesEveryFormat(t *testing.T) {
	t.Parallel()
	event := wire.Event{Identity: "id", Database: "shop", Topic: "orders", Key: "7", Type: "placed", ContentType: "application/json", Payload: []byte(`{"n": 1.0}`)}
	for _, format := range wire.Formats() {
		enc, err := wire.New(format, "")
		testutil.Must(t, err)
		sent, err := enc.Encode(&event)
		testutil.Must(t, err)
		text, err := Wrap(&relay.Event{Headers: sent.Headers, ContentType: sent.ContentType, Payload: sent.Payload}, Verbatim)
		testutil.Must(t, err)
		got, err := Unwrap(text)
		if err != nil || !maps.Equal(got.Headers, sent.Headers) || got.ContentType != sent.ContentType || !bytes.Equal(got.Payload, sent.Payload) {
			t.Errorf("%s: %+v, %v", format, got, err)
		}
		if format != wire.CloudEvents && format != wire.Structured {
			continue
		}
		if r, err := wire.Decode(wire.Message(got)); err != nil || r.Identity != "id" || r.Type != "placed" || !bytes.Equal(r.Payload, event.Payload) {
			t.Errorf("%s: decoded %+v, %v", format, r, err)
		}
	}
}

func TestUnwrap_Foreign(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"", "null", "[]", `{"cents":999}`, `{"headers":{"a":1}}`, `{"headers":{},"data_base64":"?"}`} {
		if _, err := Unwrap([]byte(text)); !errors.Is(err, aws.ErrMessage) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func FuzzWrap(f *testing.F) {
	for _, payload := range []string{
		"", "null", " {} ", `{},"headers":{"forged":"x"}`, "[\"\xff\"]", `{"z":1,"a":2,"a":3,"n":1.0e2,"id":9007199254740993}`,
		strings.Repeat("[", 10_000) + strings.Repeat("]", 10_000),
	} {
		f.Add("name", "\"\x00\u2028", "text/plain", []byte(payload))
	}
	f.Add("\xff", "", "", []byte{})
	f.Add("", "\xff", "", []byte{})
	f.Add("", "", "\xff", []byte{})
	f.Fuzz(func(t *testing.T, name, value, contentType string, payload []byte) {
		e := &relay.Event{Headers: map[string]string{name: value}, ContentType: contentType, Payload: payload}
		for _, over := range []Transport{Verbatim, Parsed} {
			text, err := Wrap(e, over)
			if valid := utf8.ValidString(name) && utf8.ValidString(value) && utf8.ValidString(contentType); valid != (err == nil) {
				t.Fatalf("valid UTF-8: %v, error: %v", valid, err)
			}
			if err != nil {
				return
			}
			if over == Parsed {
				text = rewrite(t, text)
			}
			got, err := Unwrap(text)
			if err != nil || !maps.Equal(got.Headers, e.Headers) || got.ContentType != contentType ||
				!bytes.Equal(got.Payload, payload) || (got.Payload == nil) != (payload == nil) {
				t.Fatalf("%.200s: %v", text, err)
			}
		}
	})
}

// rewrite parses JSON and writes it again.
func rewrite(t *testing.T, text []byte) []byte {
	var parsed any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	testutil.Must(t, d.Decode(&parsed))
	text, err := json.Marshal(parsed)
	testutil.Must(t, err)
	return text
}
