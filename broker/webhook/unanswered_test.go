package webhook

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestSuspectUnanswered_BlamesOnlyARequestThatWasSent(t *testing.T) {
	for _, suspect := range []bool{false, true} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if w.Header().Set("Connection", "close"); ID(r.Header) == "poison" {
				panic(http.ErrAbortHandler)
			}
		}))
		cfg, err := Parse(fmt.Sprint(server.URL, "?allow_private=127.0.0.0/8&concurrency=1&suspect_unanswered=", suspect), nil)
		testutil.Must(t, err)
		b, err := New(cfg)
		testutil.Must(t, err)
		events := []relay.Event{{Identity: "poison", Key: "a", Topic: "t", Destination: "t"}, {Identity: "fine", Key: "b", Topic: "t", Destination: "t"}}
		if errs := b.Publish(t.Context(), events); errors.Is(errs[0], errUnanswered) != suspect || errs[1] != nil {
			t.Errorf("suspect_unanswered=%t: %v", suspect, errs)
		}
		server.Close()
		if errs := b.Publish(t.Context(), events); !isOutage(errs[0]) {
			t.Errorf("a receiver that is down: %v", errs)
		}
		testutil.Must(t, b.Close(t.Context()))
	}
}
