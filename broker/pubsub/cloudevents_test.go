package pubsub_test

import (
	"fmt"
	"maps"
	"testing"

	"github.com/postrider/postrider/broker/pubsub"
)

// The CloudEvents SDK for Go does not read the attribute content-type.
func TestContentType_IsRepeatedForTheCloudEventsSDK(t *testing.T) {
	t.Parallel()
	const envelope = "application/cloudevents+json"
	binary := map[string]string{"ce-specversion": "1.0"}
	full := maps.Clone(binary)
	for i := range 98 {
		full[fmt.Sprint("h", i)] = "v"
	}
	for name, c := range map[string]struct {
		headers            map[string]string
		contentType, added string
	}{
		"binary":                  {binary, "text/plain", "ce-datacontenttype"},
		"binary with an envelope": {binary, envelope, "ce-datacontenttype"},
		"structured":              {map[string]string{}, envelope, "Content-Type"},
		"raw":                     {map[string]string{"tenant": "a"}, "text/plain", ""},
		"no room":                 {full, "text/plain", ""},
		"the writer's own":        {map[string]string{"ce-specversion": "1.0", "ce-datacontenttype": "text/own"}, "text/plain", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFake(t, "orders")
			e := event("e", "")
			e.Headers, e.ContentType = c.headers, c.contentType
			must(t, publishOne(t, newBroker(t, f.Addr), e))
			want := maps.Clone(c.headers)
			want["content-type"] = c.contentType
			if c.added != "" {
				want[c.added] = c.contentType
			}
			sent := f.Messages()[0].Attributes
			if !maps.Equal(sent, want) {
				t.Errorf("attributes %v, want %v", sent, want)
			}
			if got := pubsub.Headers(sent); !maps.Equal(got, c.headers) || pubsub.ContentType(sent) != c.contentType {
				t.Errorf("read as %q with %v", pubsub.ContentType(sent), got)
			}
		})
	}
}
