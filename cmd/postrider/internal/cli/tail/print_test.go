package tail

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/postrider/postrider/internal/operate"
)

func TestLine_Text(t *testing.T) {
	at := time.Date(2026, 1, 31, 15, 4, 5, 0, time.UTC)
	line := Line{Event: operate.Event{At: at, Created: at.Add(-12 * time.Millisecond), Topic: "orders", Key: "a b", Identity: "7", Bytes: 8}}
	const head = "2026-01-31T15:04:05.000Z topic=orders key='a b' id=7 age=12ms bytes=8"
	for want, content := range map[string]*operate.Content{
		"":                                      nil,
		` content_type=a/b payload='{"a": 1}'`:  {ContentType: "a/b", Payload: []byte(`{"a": 1}`)},
		` content_type=a/b payload="\x1b[2J\n"`: {ContentType: "a/b", Payload: []byte("\x1b[2J\n")},
		` content_type=a/b payload_base64=/w==`: {ContentType: "a/b", Payload: []byte{0xff}},
		` content_type=a/b tombstone=true`:      {ContentType: "a/b"},
	} {
		if line.Content = content; line.Text() != head+want {
			t.Errorf("got  %s\nwant %s", line.Text(), head+want)
		}
	}
}

func FuzzLine_HasOnlyPrintableCharacters(f *testing.F) {
	for _, seed := range []string{"\x1b[2J", "a\r\nb", "\x7f\u009b31m", "\u202egnp", "\x9b", "\U000e0001", "\"\u009b\"", "é"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		line := Line{
			Database: text, Event: operate.Event{Topic: text, Key: text, Type: text, Identity: text, Cause: text},
			Content: &operate.Content{ContentType: text, Headers: []byte(text), Payload: []byte(text)},
		}
		asJSON, err := line.JSON()
		if err != nil {
			t.Fatal(err)
		}
		if out := line.Text() + asJSON; !utf8.ValidString(out) || strings.ContainsFunc(out, func(r rune) bool { return !unicode.IsPrint(r) }) {
			t.Fatalf("%q", out)
		}
		var back Line
		if err := json.Unmarshal([]byte(asJSON), &back); err != nil || string(back.Payload) != text || utf8.ValidString(text) && back.Topic != text {
			t.Fatalf("%s does not read back: %v", asJSON, err)
		}
	})
}
