package eventinput

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/text/input"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

const secret = "s3cret"

func parseTime(text string) (time.Time, error) { return time.Parse(time.RFC3339, text) }

func TestPayload(t *testing.T) {
	dir := t.TempDir()
	file, empty, large := filepath.Join(dir, "file"), filepath.Join(dir, "empty"), filepath.Join(dir, "large")
	const content = byteOrderMark + "\x00\xff\r\n"
	for name, text := range map[string]string{file: content, empty: "", large: strings.Repeat("x", MaxPayload+1)} {
		testutil.Must(t, os.WriteFile(name, []byte(text), 0o600))
	}
	for value, want := range map[string]string{
		"text": "text", "": "", "-": "stdin", "@-": "stdin", "@" + file: content, "@" + empty: "", "@@a": "@a", "@@-": "@-", "a@b": "a@b", "-1": "-1",
	} {
		if got, err := Payload(value, strings.NewReader("stdin")); err != nil || got == nil || string(got) != want {
			t.Errorf("Payload(%q) = %#v, %v; want %q", value, got, err, want)
		}
	}
	for value, want := range map[string]string{"@" + secret: "no such file", "@": "no such file", "@" + dir: "is a directory", "@" + large: "too large"} {
		if _, err := Payload(value, nil); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secret) {
			t.Errorf("Payload(%q): %v, want %q", value, err, want)
		}
	}
}

func TestJSONProblem(t *testing.T) {
	for _, c := range []struct{ contentType, payload, want string }{
		{"", `{"a": 1}` + "\n", ""},
		{"", `{a: 1}`, "syntax error at byte 2"},
		{"", "{}\n{}", "syntax error at byte 4"},
		{"", "", "it is empty"},
		{"", byteOrderMark + "{}", "it begins with a byte order mark"},
		{"", "\"\xff\"", "it is not UTF-8"},
		{"Application/JSON; charset=utf-8", "x", "syntax error at byte 1"},
		{"application/cloudevents+json", "x", "syntax error at byte 1"},
		{"application/x-ndjson", "{}\n{}", ""},
		{"text/plain", "x", ""},
	} {
		if got := JSONProblem(outbox.Event{ContentType: c.contentType, Payload: append([]byte{}, c.payload...)}); got != c.want {
			t.Errorf("%q as %q: got %q, want %q", c.payload, c.contentType, got, c.want)
		}
	}
	if got := JSONProblem(outbox.Event{}); got != "" {
		t.Errorf("a tombstone: %s", got)
	}
}

func TestLines_ReadsEveryField(t *testing.T) {
	id, long := outbox.NewID(), `"`+strings.Repeat("x", 500_000)+`"`
	shared := map[string]string{"a": "flag", "b": "flag"}
	batch, err := readAll(t, Lines{Defaults: outbox.Event{Topic: "t", Headers: shared}, ParseTime: parseTime}, strings.NewReader(
		byteOrderMark+`{"payload": {"n": 12345678901234567890, "s": "<é>"}}`+"\r\n\r\n \t\n"+
			`{"topic":"u","key":17,"type":"made","payload":null,"headers":{"b":"line"},"id":"`+id.String()+
			`","at":"2030-01-02T03:04:05Z","schema_version":2,"subject_version":3}`+"\n"+
			`{"content_type":"text/plain","payload":"a\nb"}`+"\n"+
			`{"payload_base64":"AP8="}`+"\n"+
			`{"payload_base64":""}`+"\n"+
			`{"key":"k","tombstone":true}`+"\n"+
			`{"payload":`+long+`}`))
	testutil.Must(t, err)
	want := []outbox.Event{
		{Topic: "t", Headers: shared, Payload: []byte(`{"n": 12345678901234567890, "s": "<é>"}`)},
		{
			ID: id, Topic: "u", Key: "17", Type: "made", Payload: []byte("null"), Headers: map[string]string{"a": "flag", "b": "line"},
			AvailableAt: time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC), SchemaVersion: 2, SubjectVersion: 3,
		},
		{Topic: "t", Headers: shared, ContentType: "text/plain", Payload: []byte("a\nb")},
		{Topic: "t", Headers: shared, Payload: []byte{0, 0xff}},
		{Topic: "t", Headers: shared, Payload: []byte{}},
		{Topic: "t", Headers: shared, Key: "k"},
		{Topic: "t", Headers: shared, Payload: []byte(long)},
	}
	if !reflect.DeepEqual(batch.Numbers, []int{1, 4, 5, 6, 7, 8, 9}) || shared["b"] != "flag" {
		t.Fatalf("line numbers %v, default headers %v", batch.Numbers, shared)
	}
	for i, got := range batch.Events {
		if want[i].ID.IsZero() {
			want[i].ID = got.ID
		}
		if got.ID.IsZero() || !reflect.DeepEqual(got, want[i]) {
			t.Errorf("line %d: got %.200v, want %.200v", batch.Numbers[i], got, want[i])
		}
	}
}

func TestLines_NamesTheBadLineAndQuotesNoValue(t *testing.T) {
	first := `{"topic":"t","payload":1,"id":"` + outbox.NewID().String() + `"}`
	for line, want := range map[string]string{
		first:                          "id: line 1 has the same id",
		`{"payload": s3cret}`:          "not valid JSON: syntax error at byte 13",
		`{"topic":"t","payload":1} {}`: "not valid JSON",
		`[`:                            "not valid JSON",
		`# s3cret`:                     "not valid JSON: syntax error at byte 1",
		`{"payload":"#"} // s3cret`:    "not valid JSON: syntax error at byte 17",
		"{}\r{}\r":                     "not valid JSON: syntax error at byte 4",
		`["s3cret"]`:                   "not a JSON object",
		"\xff\xfe{\x00":                "not UTF-8",
		`{"topic":"t","s3cret":1}`:     "field number 2 is unknown",
		`{"topci":"t"}`:                `unknown field "topci" (did you mean "topic"?)`,
		`{"topic":"t","topic":"u"}`:    "topic: the field occurs twice",
		`{"payload":"s3cret"}`:         "topic: missing",
		`{"topic":"t"}`:                `"payload", "payload_base64" or "tombstone" is required`,
		`{"topic":"t","payload":1,"tombstone":true}`:       "only one of",
		`{"topic":"t","payload":1,"payload_base64":""}`:    "only one of",
		`{"topic":"t","payload_base64":"s3cret!"}`:         "payload_base64: must be",
		`{"topic":"t","headers":{"a":["s3cret"]}}`:         "headers: must be",
		`{"topic":"t","key":1.5}`:                          "key: must be",
		`{"topic":"t","id":"s3cret"}`:                      "id: ",
		`{"topic":"t","at":"noon"}`:                        "at: ",
		`{"topic":"t","content_type":"a/b","payload":[1]}`: "payload: must be a string",
		strings.Repeat("x", maxLine):                       "longer than 8 MiB",
	} {
		batch, err := readAll(t, Lines{ParseTime: parseTime}, strings.NewReader(first+"\n\n"+line+"\n"))
		if err == nil || !strings.HasPrefix(err.Error(), "line 3: "+want) || strings.Contains(err.Error()+relay.HintOf(err), secret) || batch.Events != nil {
			t.Errorf("%.60s: got %v and %d events, want %q", line, err, len(batch.Events), want)
		}
	}
}

func FuzzLines(f *testing.F) {
	f.Add(byteOrderMark + `{"payload":{"a":[1]},"key":-17,"headers":{"a":"b"}}` + "\r\n\n" + `{"tombstone":true}`)
	f.Add(`{"content_type":"text/plain","payload":"\u0000","at":"2030-01-02T03:04:05Z"}`)
	f.Fuzz(func(t *testing.T, text string) {
		batch, err := readAll(t, Lines{Defaults: outbox.Event{Topic: "t"}, ParseTime: parseTime}, strings.NewReader(text))
		if err != nil && !strings.HasPrefix(err.Error(), "line ") {
			t.Fatalf("the error names no line: %v", err)
		}
		lines := strings.Split(text, "\n")
		for i, e := range batch.Events {
			var plain map[string]json.RawMessage
			if err := json.Unmarshal([]byte(strings.TrimPrefix(lines[batch.Numbers[i]-1], byteOrderMark)), &plain); err != nil {
				t.Fatalf("line %d was accepted: %v", batch.Numbers[i], err)
			}
			if payload, ok := plain["payload"]; ok && isJSONType(e.ContentType) && string(payload) != string(e.Payload) {
				t.Fatalf("payload %q, want %q", e.Payload, payload)
			}
		}
	})
}

func TestLines_AtMayBeAUnixTimestamp(t *testing.T) {
	parse := func(text string) (time.Time, error) { return input.Time(text, time.Now(), input.Future) }
	batch, err := readAll(t, Lines{ParseTime: parse}, strings.NewReader(`{"topic":"t","payload":1,"at":1798250000}`))
	if err != nil || batch.Events[0].AvailableAt.Unix() != 1798250000 {
		t.Errorf("%+v, %v", batch, err)
	}
}
