// Package catalog describes the events that an outbox has seen, and compares them with an earlier
// description.
//
// [Catalog.Read] samples the events, and merges the JSON payloads of each kind into a shape, which counts
// types and names and keeps no value. A shape still has names that are data, such as the users in
// a map. So all output comes from a schema, which is a shape without those names. [Catalog.Check]
// compares the earlier schemas with the shapes, so that its verdict does not depend on which names
// the present sample would hide. A [Strict] catalog samples and hides nothing.
package catalog

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"mime"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/outbox"
)

// Kind names the events that share a contract. Its topic and type have "{id}" in place of ids.
type Kind struct {
	Topic string
	// Type is empty if the events have none but their topic.
	Type string
	// Version is the schema version, or 0.
	Version int
}

func (k Kind) String() string {
	text := k.Topic
	if k.Type != "" {
		text += " " + k.Type
	}
	if k.Version != 0 {
		text += fmt.Sprintf(" version %d", k.Version)
	}
	return text
}

func sortedKinds[V any](byKind map[Kind]V) []Kind {
	return slices.SortedFunc(maps.Keys(byKind), func(a, b Kind) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Type, b.Type), cmp.Compare(a.Version, b.Version))
	})
}

// A form is the content type of payloads, or one of these.
const (
	formJSON      = "application/json"
	formInvalid   = "invalid JSON"
	formTombstone = "tombstone"
	// formUnread is that of a payload which is too large or too deep to examine.
	formUnread = "unread"
)

// sample is what the events of one kind have shown.
type sample struct {
	// forms counts the events by the form of their payload.
	forms map[string]int
	// payload is the shape of the JSON payloads.
	payload shape
	// fields counts the shapes below payload.
	fields int
}

func newSample() *sample { return &sample{forms: map[string]int{}} }

// Mode says what the events of a catalog are taken for.
type Mode int

const (
	// Sampled is for production, whose events are many and may have secrets.
	Sampled Mode = iota
	// Strict is for the events of a test run.
	Strict
)

// Catalog is a sample of an outbox's events.
type Catalog struct {
	mode    Mode
	samples map[Kind]*sample
	// fields is the sum of the samples' fields.
	fields int
	// Notes say which events the sample had to leave out.
	Notes []string
}

// NewCatalog returns an empty catalog.
func NewCatalog(mode Mode) *Catalog { return &Catalog{mode: mode, samples: map[Kind]*sample{}} }

// Add adds an event that comes from no database.
func (c *Catalog) Add(e outbox.Event) {
	k := c.kindOf(operate.Event{Topic: e.Topic, Key: e.Key, Type: e.Type, SchemaVersion: int(e.SchemaVersion)})
	headers, _ := json.Marshal(e.Headers)
	c.add(k, e.Key, operate.Content{Payload: e.Payload, ContentType: e.ContentType, Headers: headers})
}

// Empty reports whether no event was sampled.
func (c *Catalog) Empty() bool { return len(c.samples) == 0 }

func (c *Catalog) note(text string) {
	if !slices.Contains(c.Notes, text) {
		c.Notes = append(c.Notes, text)
	}
}

func (c *Catalog) sampleOf(k Kind) *sample {
	if c.samples[k] == nil {
		c.samples[k] = newSample()
	}
	return c.samples[k]
}

// add samples one event.
func (c *Catalog) add(k Kind, key string, content operate.Content) {
	s := c.sampleOf(k)
	form, value := decode(content, c.mode)
	s.forms[form]++
	if !isJSON(form) {
		return
	}
	if c.mode == Strict {
		w := walker{strict: true}
		w.add(&s.payload, value, 0)
		return
	}
	room := min(maxFieldsOfKind-s.fields, maxFields-c.fields)
	w := newWalker(k, key, content.Headers, value, room)
	w.add(&s.payload, value, 0)
	s.fields += room - w.room
	c.fields += room - w.room
}

// decode returns the form of a payload, and its value if it is JSON.
func decode(content operate.Content, mode Mode) (form string, value any) {
	if content.Payload == nil {
		return formTombstone, nil
	}
	// The parameters can be values, such as a boundary.
	form, _, _ = mime.ParseMediaType(cmp.Or(content.ContentType, formJSON))
	if !strings.Contains(form, "/") {
		return "application/octet-stream", nil
	}
	if !isJSON(form) {
		return form, nil
	}
	// The listed size can be that of a compressed column.
	tooLarge := len(content.Payload) > maxPayload || bytes.Count(content.Payload, []byte("{")) > maxObjects
	if tooLarge && mode == Sampled {
		return formUnread, nil
	}
	decoder := json.NewDecoder(bytes.NewReader(content.Payload))
	decoder.UseNumber()
	err := decoder.Decode(&value)
	switch {
	case err != nil && strings.Contains(err.Error(), "exceeded max depth"): // the error has no type of its own
		return formUnread, nil
	case err != nil || len(bytes.TrimSpace(content.Payload[decoder.InputOffset():])) > 0:
		return formInvalid, nil
	}
	return form, value
}

// isJSON is false for a Celery task, whose JSON is the library's own record of an encoded message.
func isJSON(form string) bool {
	if strings.HasPrefix(form, "application/vnd.celery.") {
		return false
	}
	return strings.HasSuffix(form, "/json") || strings.HasSuffix(form, "+json")
}
