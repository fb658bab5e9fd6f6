package sqlinbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"unicode/utf8"

	"github.com/postrider/postrider/relay"
)

// headerContentType is where the content type stands among the headers; a
// tombstone has none.
const headerContentType = "content-type"

// maxIdentity is what an inbox holds.
const maxIdentity = 1024

// message is an event as the destination is given it.
type message struct {
	topic, key, typ, identity string
	payload                   []byte // nil is NULL: a tombstone
	headers                   string // a JSON object
}

// args are the message in the order of the function's parameters and of the
// table's columns.
func (m *message) args() []any {
	return []any{m.topic, m.key, m.typ, m.payload, m.headers, m.identity}
}

func (m *message) size() int {
	return len(m.topic) + len(m.key) + len(m.typ) + len(m.identity) + len(m.payload) + len(m.headers)
}

func spell(e *relay.Event) (*message, error) {
	if e.Identity == "" || len(e.Identity) > maxIdentity {
		return nil, fmt.Errorf("identity: %d bytes, an inbox holds 1 to %d", len(e.Identity), maxIdentity)
	}
	for _, text := range []string{e.Topic, e.Key, e.Type, e.Identity, e.ContentType} {
		if !storable(text) {
			return nil, errors.New("topic, key, type, identity or content type: not UTF-8, or with NUL in it")
		}
	}
	headers := make(map[string]string, len(e.Headers)+1)
	maps.Copy(headers, e.Headers)
	if e.ContentType != "" {
		headers[headerContentType] = e.ContentType
	}
	for name, value := range headers {
		if !storable(name) || !storable(value) {
			return nil, fmt.Errorf("header %q: not UTF-8, or with NUL in it", name)
		}
	}
	object, err := json.Marshal(headers)
	if err != nil {
		return nil, fmt.Errorf("headers: %w", err)
	}
	return &message{
		topic: e.Topic, key: e.Key, typ: e.Type, identity: e.Identity, payload: e.Payload, headers: string(object),
	}, nil
}

// storable reports whether text and jsonb hold s as it is.
func storable(s string) bool { return utf8.ValidString(s) && strings.IndexByte(s, 0) < 0 }
