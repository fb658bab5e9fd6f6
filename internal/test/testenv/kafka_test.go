//go:build unix

package testenv

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/postrider/postrider/internal/test/tier"
)

func makeKafkaTopic(t *testing.T, c *kgo.Client, name string) {
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, 1, -1
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(t.Context(), c)
	if err != nil || resp.Topics[0].ErrorCode != 0 {
		t.Fatalf("make topic: %v, %+v", err, resp)
	}
}

func kafkaClient(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append(opts, kgo.DisableClientMetrics())...)
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

func TestStartKafka_KeepsRecordsOverCrashes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	k := StartKafka(t)
	c := kafkaClient(t, kgo.SeedBrokers(k.Addr()))
	makeKafkaTopic(t, c, "kept")
	for i := range int64(2) {
		r, err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "kept", Value: []byte("x")}).First()
		if err != nil || r.Offset != i {
			t.Fatalf("offset %d, %v, want %d", r.Offset, err, i)
		}
		if i == 0 {
			k.Kill()
			k.Start()
		}
	}
}

func TestKafka_AsksForPasswords(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	k := Kafka(t)
	if k.Given() {
		t.Skip("the environment's server has users of its own")
	}
	k.SetPassword(t, "somebody", "first")
	for password, want := range map[string]bool{"first": true, "second": false} {
		c := kafkaClient(t, kgo.SeedBrokers(k.Login(false)), kgo.RequestRetries(0),
			kgo.SASL(scram.Auth{User: "somebody", Pass: password}.AsSha512Mechanism()))
		if err := c.Ping(t.Context()); (err == nil) != want {
			t.Errorf("password %q: %v, want it accepted: %v", password, err, want)
		}
	}
}
