package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"regexp"
	"strings"

	"github.com/postrider/postrider/internal/operate"
)

// Content is what an event carries, on its way to the page: see [Config].Redact.
type Content struct {
	// Database, Topic and Type say which kind of event it is.
	Database, Topic, Type string
	// ContentType, Headers and Payload are shown. A nil Payload is a tombstone.
	ContentType string
	Headers     map[string]string
	Payload     []byte
}

// shownBytes is how much of a payload is shown. It is cut after the redaction, which may
// have to parse it.
const shownBytes = 64 << 10

// content is the only route that answers with a payload or a header's value.
func (s *Server) content(ctx context.Context, r request) (any, error) {
	if !s.cfg.Payloads {
		return nil, failure{http.StatusForbidden, "payloads are hidden", "set admin.payloads to show"}
	}
	e, err := r.locate(ctx)
	if err != nil {
		return nil, err
	}
	stored, err := r.desk.Content(ctx, e)
	switch {
	case err != nil: // a server quotes the value that it cannot convert
		return nil, failure{http.StatusServiceUnavailable, "the payload could not be read", `"postrider events --payload" says why`}
	case stored == nil:
		return nil, failure{http.StatusNotFound, "the payload is not there", "it was erased or not kept, or the event has just moved on"}
	}
	c := Content{r.Get("database"), e.Topic, e.Type, stored.ContentType, headersOf(stored), stored.Payload}
	if s.cfg.Redact != nil && s.cfg.Redact(&c) != nil {
		return nil, failure{http.StatusForbidden, "this payload is withheld", "the application's redaction did not let it through"}
	}
	s.cfg.Logger.Info("payload shown on the page", "database", c.Database, "event_id", e.Identity, "by", r.user)
	return object{
		"content_type": c.ContentType, "headers": c.Headers,
		"payload_base64": c.Payload[:min(len(c.Payload), shownBytes)], "cut": len(c.Payload) > shownBytes,
	}, nil
}

// headersOf spells a value that is no text as its JSON.
func headersOf(c *operate.Content) map[string]string {
	var raw map[string]json.RawMessage
	if c != nil {
		_ = json.Unmarshal(c.Headers, &raw) // what is no object has no headers
	}
	headers := map[string]string{}
	for name, value := range raw {
		var text string
		if json.Unmarshal(value, &text) != nil {
			text = string(value)
		}
		headers[name] = text
	}
	return headers
}

var traceparent = regexp.MustCompile(`^[0-9a-f]{2}-([0-9a-f]{32})-[0-9a-f]{16}-[0-9a-f]{2}`)

// traceID is shown where headers are not, so nothing else may pass for one.
func traceID(c *operate.Content) string {
	for name, value := range headersOf(c) {
		if m := traceparent.FindStringSubmatch(value); m != nil && strings.EqualFold(name, "traceparent") {
			return m[1]
		}
	}
	return ""
}
