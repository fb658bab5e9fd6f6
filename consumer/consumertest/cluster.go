//go:build unix

package consumertest

import (
	"bytes"
	"context"
	"testing"
)

var clusterCases = []testCase{
	{"a node that answers but cannot deliver is reported, and left for another", func(t *testing.T, h Harness) {
		s := h.New(t)
		if s.OpenClustered == nil {
			t.Skip("the harness has no cluster")
		}
		c, isolate := s.OpenClustered(t)
		t.Cleanup(func() { _ = c.Close(context.WithoutCancel(t.Context())) })
		s.send(t, event("k", "before"))
		ack(t, receive(t, c, 1)...)

		after := event("k", "after")
		isolate(s.Destination, string(after.Payload))
		s.send(t, after)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		if _, err := c.Receive(ctx, 1); err == nil || ctx.Err() != nil {
			t.Fatalf("the client has not reported its node: %v", err)
		}
		eventually(t, "the message comes from the other node", func() bool {
			d := next(t, c, 1)[0] // the node may have dropped the first acknowledgement
			ack(t, d)
			return bytes.Equal(d.Payload, after.Payload)
		})
	}},
}
