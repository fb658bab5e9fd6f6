package spell

import (
	"bytes"
	"fmt"
	"maps"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

func attributes(m Message) map[string]string {
	out := map[string]string{}
	for _, a := range m.Attributes {
		out[a.Name] = a.Value
	}
	return out
}

func names(m Message) string {
	var out []string
	for _, a := range m.Attributes {
		out = append(out, a.Name)
	}
	return strings.Join(out, " ")
}

// TestSpell_NamesAloneDecide: which headers are attributes must not change with
// what they or the payload hold, or filter policies would miss events.
func TestSpell_NamesAloneDecide(t *testing.T) {
	e := relay.Event{ContentType: "text/plain", Payload: []byte("x"), Headers: map[string]string{
		"ce-id": "1", "ce-type": "t", "ce-source": "s", "ce-specversion": "1.0", "ce-subject": "k", "ce-time": "now", "ce-outboxtopic": "orders",
		"tenant": "a", "region": "b", "zone": "c", "a b": "d",
	}}
	for _, c := range []struct {
		first, want string
	}{
		{"", "ce-id ce-type ce-source ce-specversion ce-subject content-type region tenant postrider-headers"},
		{"zone", "zone ce-id ce-type ce-source ce-specversion ce-subject content-type region postrider-headers"},
	} {
		m, err := Spell(&e, strings.Fields(c.first))
		if err != nil || names(m) != c.want {
			t.Errorf("%q first: %s (%v), want %s", c.first, names(m), err, c.want)
		}
	}
	hard := e
	hard.Payload, hard.Headers = []byte{0}, maps.Clone(e.Headers)
	hard.Headers["ce-subject"] = "\x01"
	m, err := Spell(&hard, nil)
	want := "postrider-body ce-id ce-type ce-source ce-specversion content-type region tenant postrider-headers"
	if err != nil || names(m) != want {
		t.Errorf("with values that are no text: %s (%v), want %s", names(m), err, want)
	}
}

func TestSpell_CountsAsAWSDoes(t *testing.T) {
	e := relay.Event{Payload: []byte("héllo"), Headers: map[string]string{"ce-id": "17"}}
	m, err := Spell(&e, nil)
	if want := 6 + len("ce-id") + len("String") + 2; err != nil || m.Size != want {
		t.Errorf("%d bytes (%v), want %d", m.Size, err, want)
	}
}

func TestSpell_RefusesBrokenText(t *testing.T) {
	e := relay.Event{Headers: map[string]string{"h": "\xff"}}
	if _, err := Spell(&e, nil); err == nil {
		t.Error("a header that is no UTF-8 was spelled")
	}
}

// FuzzSpell: whatever an event holds, AWS takes its message and Read gives it back.
func FuzzSpell(f *testing.F) {
	f.Add([]byte("x"), "name", "value", "key")
	f.Add([]byte{0, 255}, "a b", "", "")
	f.Add([]byte("\uFFFE"), "AWS.x", "\uFFFF", "é")
	f.Add([]byte("null"), "postrider-headers", "{", strings.Repeat("k", 300))
	f.Add([]byte{}, "postrider-body", "\x00", "content-type")
	f.Fuzz(func(t *testing.T, payload []byte, name, value, key string) {
		if name == "content-type" || name == "ce-subject" {
			return // not a writer's in a format that has them
		}
		e := relay.Event{Identity: "id", DedupID: key, Key: key, ContentType: "text/plain", Payload: payload, Headers: map[string]string{name: value, "ce-subject": key}}
		for i := range 9 {
			e.Headers[fmt.Sprint("h", i)] = "v"
		}
		m, err := Spell(&e, nil)
		if valid := utf8.ValidString(name) && utf8.ValidString(value) && utf8.ValidString(key); valid != (err == nil) {
			t.Fatalf("spelled: %v, valid text: %v", err, valid)
		}
		if err != nil {
			return
		}
		if len(m.Attributes) > maxAttributes || m.Body == "" || !isText(m.Body) {
			t.Fatalf("%d attributes, body %q", len(m.Attributes), m.Body)
		}
		for _, a := range m.Attributes {
			if a.Value == "" || !isText(a.Value) {
				t.Fatalf("attribute %s has the value %q", a.Name, a.Value)
			}
		}
		for _, id := range []string{m.Group, m.Dedup} {
			if len(id) > maxID || strings.ContainsAny(id, " \x00\x7f") {
				t.Fatalf("id %q", id)
			}
		}
		headers, contentType, body, ok := Read(m.Body, attributes(m))
		if !ok || contentType != e.ContentType || !bytes.Equal(body, payload) || (body == nil) != (payload == nil) || !maps.Equal(headers, e.Headers) {
			t.Fatalf("read %v: %q %q %q, want %q %q", ok, headers, contentType, body, e.Headers, payload)
		}
	})
}

func TestCheckName_OnlyTheLengthIsTheEventsFault(t *testing.T) {
	t.Parallel()
	longest := strings.Repeat("q", 80)
	if err := CheckName("queue", longest, 80); err != nil {
		t.Error(err)
	}
	if err := CheckName("queue", longest+".fifo", 80); !relay.IsPermanent(err) {
		t.Errorf("a long name: %v, want a permanent failure", err)
	}
	for _, name := range []string{"", "prod.orders", "arn:aws:sqs:eu-west-1:123456789012:" + longest} {
		if err := CheckName("queue", name, 80); !relay.IsUnavailable(err) {
			t.Errorf("%q: %v, want an outage", name, err)
		}
	}
}

func TestSpell_MarksARawReplayAndDisplacesNoAttribute(t *testing.T) {
	t.Parallel()
	e := relay.Event{Generation: 3, Payload: []byte("1"), Headers: map[string]string{}}
	if m, err := Spell(&e, nil); err != nil || attributes(m)[wire.GenerationHeader] != "3" {
		t.Errorf("the attributes are %v: %v", m.Attributes, err)
	}
	for i := range maxOwn {
		e.Headers[fmt.Sprint("z", i)] = "v"
	}
	if m, err := Spell(&e, nil); err != nil || attributes(m)[attrHeaders] != `{"postrider-generation":"3"}` {
		t.Errorf("beside %d headers, the attributes are %v: %v", maxOwn, m.Attributes, err)
	}
}
