package kafka_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/relay"
)

// TestAWS_SilentKeys: who gives out the keys may hang; the login does not hang with
// it, since nobody else would end it.
func TestAWS_SilentKeys(t *testing.T) {
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer silent.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", silent.URL)
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	must(t, err)
	defer cluster.Close()
	cluster.ControlKey(int16(kmsg.SASLHandshake), func(req kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		return req.ResponseKind(), nil, true
	})
	b := newBroker(t, kafka.Config{URL: "kafka://" + cluster.ListenAddrs()[0], SASL: "AWS_MSK_IAM", ConnectTimeout: 100 * time.Millisecond})
	defer b.Close(context.Background()) // before the server that waits for it
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := b.Publish(ctx, []relay.Event{event("e", "k", "orders", nil)})[0]; ctx.Err() != nil || !relay.IsUnavailable(err) {
		t.Errorf("%v (%v), want unavailable before the call ends", err, ctx.Err())
	}
}
