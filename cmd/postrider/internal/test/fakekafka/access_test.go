package fakekafka

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/internal/test/testutil"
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
	testutil.Must(t, err)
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

// TestURLFile_OtherCluster: what was known of the old cluster's topics does not
// count for the new one. With other numbers of partitions, a key would lie in the
// wrong one for a while and then move.
func TestURLFile_OtherCluster(t *testing.T) {
	t.Parallel()
	start := func(partitions int32) *kfake.Cluster {
		cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(partitions, "orders", "bills"))
		testutil.Must(t, err)
		t.Cleanup(cluster.Close)
		return cluster
	}
	before, after := start(1), start(50)
	url := func(c *kfake.Cluster) string { return "kafka://" + c.ListenAddrs()[0] }
	file := filepath.Join(t.TempDir(), "url")
	pointAt := func(c *kfake.Cluster) {
		testutil.Must(t, errors.Join(os.WriteFile(file+".new", []byte(url(c)), 0o600), os.Rename(file+".new", file)))
	}
	pointAt(before)
	b := newBroker(t, kafka.Config{URLFile: file})
	publish := func(topic string) error {
		return b.Publish(t.Context(), []relay.Event{event("e", "k", topic, nil)})[0]
	}
	for _, topic := range []string{"orders", "bills"} {
		testutil.Must(t, publish(topic))
	}
	before.Close()
	pointAt(after)
	for range 10 { // the first hears that the old servers are gone
		if publish("orders") == nil {
			break
		}
	}
	testutil.Must(t, publish("bills"))
	for p := range int32(50) {
		if orders, bills := after.PartitionInfo("orders", p).HighWatermark, after.PartitionInfo("bills", p).HighWatermark; orders != bills {
			t.Errorf("partition %d: %d orders and %d bills of one key", p, orders, bills)
		}
	}
}
