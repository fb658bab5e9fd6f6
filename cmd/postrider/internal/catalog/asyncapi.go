package catalog

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// document is the part of AsyncAPI 3 that a catalog uses. Each topic is a channel, which has a
// message for each type, version and form of payload.
type document struct {
	AsyncAPI   string               `json:"asyncapi"`
	Info       map[string]any       `json:"info"`
	Strict     bool                 `json:"x-postrider-strict,omitempty"`
	Channels   map[string]*channel  `json:"channels"`
	Operations map[string]operation `json:"operations"`
}

type channel struct {
	Address    string              `json:"address"`
	Parameters map[string]struct{} `json:"parameters,omitempty"`
	Messages   map[string]message  `json:"messages"`
}

type operation struct {
	Action  string            `json:"action"`
	Channel map[string]string `json:"channel"`
}

type message struct {
	Name        string `json:"name,omitempty"`
	Description string `json:"description,omitempty"`
	ContentType string `json:"contentType,omitempty"`
	// Form is set in place of ContentType for the forms that are no content type.
	Form    string  `json:"x-postrider-payload,omitempty"`
	Version int     `json:"x-postrider-schema-version,omitempty"`
	Events  int     `json:"x-postrider-events"`
	Payload *schema `json:"payload,omitempty"`
}

// AsyncAPI returns the description as an AsyncAPI 3 document in JSON. It has no time and no
// name of a database, so the same events give the same bytes.
func (d Description) AsyncAPI() ([]byte, error) {
	doc := document{
		AsyncAPI: "3.0.0", Info: map[string]any{"title": "Events of the outbox", "version": "1"},
		Channels: map[string]*channel{}, Operations: map[string]operation{}, Strict: d.Mode() == Strict,
	}
	var ch *channel
	var topic string
	for _, k := range d.Kinds() {
		if ch == nil || topic != k.Topic {
			ch, topic = newChannel(k.Topic), k.Topic
			id := freeID(doc.Channels, k.Topic)
			doc.Channels[id] = ch
			doc.Operations[id] = operation{"send", map[string]string{"$ref": "#/channels/" + id}}
		}
		name := cmp.Or(k.Type, k.Topic)
		if k.Version != 0 {
			name += fmt.Sprintf("-v%d", k.Version)
		}
		for _, form := range slices.Sorted(maps.Keys(d[k].forms)) {
			ch.Messages[freeID(ch.Messages, name)] = d[k].message(k, form)
		}
	}
	text, err := json.MarshalIndent(doc, "", "  ")
	return append(text, '\n'), err
}

var parameter = regexp.MustCompile(`\{id\d*\}`)

// newChannel gives each id of a topic its own parameter: id, id2 and so on.
func newChannel(topic string) *channel {
	ch := &channel{Parameters: map[string]struct{}{}, Messages: map[string]message{}}
	ch.Address = parameter.ReplaceAllStringFunc(topic, func(string) string {
		name := "id"
		if n := len(ch.Parameters); n > 0 {
			name = fmt.Sprint(name, n+1)
		}
		ch.Parameters[name] = struct{}{}
		return "{" + name + "}"
	})
	return ch
}

func (e Entry) message(k Kind, form string) message {
	m := message{Name: k.Type, Description: strings.Join(e.notes, "; "), Version: k.Version, Events: e.forms[form]}
	if strings.Contains(form, "/") {
		m.ContentType = form
	} else {
		m.Form = form
	}
	if isJSON(form) {
		m.Payload = e.payload
	}
	return m
}

var notInID = regexp.MustCompile(`[^\w.-]+`)

// freeID makes a name into a key that is not yet taken, and needs no escaping in a reference.
func freeID[V any](taken map[string]V, name string) string {
	base := notInID.ReplaceAllString(name, "_")
	for id, n := base, 2; ; n++ {
		if _, found := taken[id]; !found {
			return id
		}
		id = fmt.Sprintf("%s_%d", base, n)
	}
}

// Parse reads what [Description.AsyncAPI] wrote. It refuses a document without events, against
// which every check would pass.
func Parse(text []byte) (Description, error) {
	var doc document
	err := json.Unmarshal(text, &doc)
	if _, foreign := errors.AsType[*json.UnmarshalTypeError](err); foreign {
		return nil, errors.New("the file was not written by this command")
	}
	if err != nil {
		return nil, fmt.Errorf("not a catalog in JSON: %w", err)
	}
	if !strings.HasPrefix(doc.AsyncAPI, "3.") {
		return nil, errors.New("not an AsyncAPI 3 document")
	}
	d, mode := Description{}, Sampled
	if doc.Strict {
		mode = Strict
	}
	for id, ch := range doc.Channels {
		if ch == nil || ch.Address == "" {
			return nil, fmt.Errorf("channel %q has no address", id)
		}
		for _, name := range slices.Sorted(maps.Keys(ch.Messages)) {
			m := ch.Messages[name]
			form := cmp.Or(m.ContentType, m.Form)
			if form == "" || isJSON(form) && m.Payload == nil {
				return nil, fmt.Errorf("message %q lacks its content type or its payload", name)
			}
			if m.Payload != nil && !m.Payload.valid() {
				return nil, fmt.Errorf("message %q has a field without a JSON type, or requires a field that it does not describe", name)
			}
			k := Kind{parameter.ReplaceAllString(ch.Address, placeholder), m.Name, m.Version}
			forms := map[string]int{form: m.Events}
			maps.Copy(forms, d[k].forms)
			d[k] = Entry{mode: mode, forms: forms, payload: cmp.Or(d[k].payload, m.Payload)}
		}
	}
	if len(d) == 0 {
		return nil, errors.New("it describes no event")
	}
	return d, nil
}

func (s *schema) valid() bool {
	if s == nil || len(s.Type) == 0 {
		return false
	}
	unknownType := slices.ContainsFunc(s.Type, func(name string) bool { return !slices.Contains(jsonTypes, name) })
	undescribed := slices.ContainsFunc(s.Required, func(name string) bool { return s.Properties[name] == nil })
	if unknownType || undescribed {
		return false
	}
	children := slices.Collect(maps.Values(s.Properties))
	for _, optional := range []*schema{s.Additional, s.Items} {
		if optional != nil {
			children = append(children, optional)
		}
	}
	return !slices.ContainsFunc(children, func(child *schema) bool { return !child.valid() })
}
