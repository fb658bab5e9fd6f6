package nats_test

import (
	"context"
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/consumer/nats"
	"github.com/postrider/postrider/internal/test/testutil"
)

// clientOf returns the client of a durable consumer that someone else has made, and that has one message.
func clientOf(t *testing.T, durable jetstream.ConsumerConfig) *nats.Client {
	t.Helper()
	js, name := connect(t, sharedServer(t)), rand.Text()
	makeStream(t, js, jetstream.StreamConfig{Name: name, Subjects: []string{name}})
	_, err := js.Publish(t.Context(), name, nil)
	testutil.Must(t, err)
	durable.Durable, durable.FilterSubject = "billing", name
	_, err = js.CreateConsumer(t.Context(), name, durable)
	testutil.Must(t, err)
	client, err := nats.New(nats.Config{JetStream: js, Stream: name, Consumer: "billing"})
	testutil.Must(t, err)
	t.Cleanup(func() { client.Close(context.Background()) })
	return client
}

func TestReceive_RefusesADurableConsumerThatWouldLoseMessages(t *testing.T) {
	t.Parallel()
	for cause, durable := range map[string]jetstream.ConsumerConfig{
		"ack policy is not explicit": {AckPolicy: jetstream.AckAllPolicy},
		"after 5 deliveries":         {MaxDeliver: 5},
	} {
		got, err := clientOf(t, durable).Receive(t.Context(), 1)
		if err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%d messages and the error %v, want %q", len(got), err, cause)
		}
	}
}

func TestLog_AFailedReadIsNoEmptyRange(t *testing.T) {
	t.Parallel()
	log := clientOf(t, jetstream.ConsumerConfig{}).Log()
	defer log.Close()
	all, err := log.Partitions(t.Context())
	testutil.Must(t, err)
	expired, cancel := context.WithDeadline(t.Context(), time.Time{})
	defer cancel()
	if records, next, err := log.Read(expired, all[0], all[0].First, all[0].End, 10); err == nil {
		t.Errorf("%d records up to %d, and no error", len(records), next)
	}
}
