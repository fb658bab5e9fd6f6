package brokertest

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

var tlsCases = []testCase{
	{"a named certificate rules out plain text", func(t *testing.T, h Harness) {
		if h.Unencrypted == nil {
			t.Skip("the broker takes no certificates")
		}
		control, err := h.Unencrypted(t, "")
		testutil.Must(t, err)
		t.Cleanup(func() { _ = control.Close(t.Context()) })

		b, err := h.Unencrypted(t, testutil.ForeignCA(t))
		if err != nil {
			if !strings.Contains(err.Error(), "TLS") {
				t.Errorf("the refusal does not name its cause: %v", err)
			}
			return
		}
		t.Cleanup(func() { _ = b.Close(t.Context()) })
		ctx, cancel := within(t, patience)
		defer cancel()
		if checker, ok := b.(relay.Checker); ok {
			_, err := control.(relay.Checker).Check(ctx)
			testutil.Must(t, err)
			if _, err := checker.Check(ctx); err == nil {
				t.Error("the check has reached the server")
			}
		}
		d := &Target{Broker: b, Destination: "nowhere"}
		for i, err := range b.Publish(ctx, d.events(2, 1)) {
			if !relay.IsUnavailable(err) {
				t.Errorf("event %d: %v, want it unavailable", i, err)
			}
		}
	}},
}
