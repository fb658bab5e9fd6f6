package outboxtest

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/outbox"
)

// DeliverOptions says how [Deliver] sends events. The zero value works.
type DeliverOptions struct {
	// Path is the path of the requests. Default "/".
	Path string
	// Secret is the handler's "whsec_…". Without it, the requests are not signed.
	Secret string
	// Twice repeats each request, as a relay does when a response is lost.
	Twice bool
}

// Deliver posts events to a webhook handler in their order, as "postrider consume" does. It stops
// the test if there is no event, or if a response is not a success. It opens no socket.
func Deliver(t testing.TB, events []outbox.Event, handler http.Handler, o DeliverOptions) {
	t.Helper()
	key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(o.Secret, "whsec_"))
	if err != nil {
		t.Fatalf(`the secret is not "whsec_" and base64: %v`, err)
	}
	if len(events) == 0 {
		t.Fatalf("there is no event to deliver")
	}
	post := func(e outbox.Event) {
		t.Helper()
		request := httptest.NewRequestWithContext(t.Context(), http.MethodPost, cmp.Or(o.Path, "/"), bytes.NewReader(e.Payload))
		request.Header = headerOf(e)
		sign(request.Header, e, key)
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, request)
		if response.Code/100 != 2 {
			t.Fatalf("the handler answered %d to the event of topic %q and key %q: %.200s", response.Code, e.Topic, e.Key, response.Body)
		}
	}
	for _, e := range events {
		if e.ID == (outbox.ID{}) {
			e.ID = outbox.NewID()
		}
		post(e)
		if o.Twice {
			post(e)
		}
	}
}

// headerOf encodes an event as a CloudEvent in binary mode.
func headerOf(e outbox.Event) http.Header {
	h := http.Header{}
	var encoded []string
	set := func(name, value string) {
		if strings.TrimSpace(value) != value || strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' }) {
			value, encoded = url.PathEscape(value), append(encoded, strings.ToLower(name))
			h.Set("Postrider-Encoded", strings.Join(encoded, ","))
		}
		h.Set(name, value)
	}
	for name, value := range e.Headers {
		set(name, value)
	}
	set("Postrider-Topic", e.Topic)
	if e.Payload != nil {
		set("Content-Type", cmp.Or(e.ContentType, outbox.ContentTypeJSON))
	}
	h.Set("Ce-Specversion", "1.0")
	h.Set("Ce-Id", e.ID.String())
	h.Set("Ce-Source", "postrider/test")
	h.Set("Ce-Type", url.PathEscape(cmp.Or(e.Type, e.Topic)))
	h.Set("Ce-Time", time.Now().UTC().Format(time.RFC3339Nano))
	if e.Key != "" {
		h.Set("Ce-Subject", url.PathEscape(e.Key))
	}
	if e.SchemaVersion != 0 {
		h.Set("Ce-Dataschemaversion", strconv.Itoa(e.SchemaVersion))
	}
	if e.SubjectVersion != 0 {
		h.Set("Ce-Subjectversion", strconv.FormatInt(e.SubjectVersion, 10))
	}
	return h
}

// sign adds the headers of Standard Webhooks 1.0.
func sign(h http.Header, e outbox.Event, key []byte) {
	id, timestamp := e.ID.String(), strconv.FormatInt(time.Now().Unix(), 10)
	h.Set("Webhook-Id", id)
	h.Set("Webhook-Timestamp", timestamp)
	if len(key) > 0 {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(id + "." + timestamp + "."))
		mac.Write(e.Payload)
		h.Set("Webhook-Signature", "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	}
}
