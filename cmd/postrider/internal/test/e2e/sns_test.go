package e2e

import (
	"context"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	snssdk "github.com/aws/aws-sdk-go-v2/service/sns"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/sns"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// TestSNS reads from a queue that subscribes to the topic.
func TestSNS(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	useAWS(t)
	server := testenv.StartMoto(t)
	proxy := testenv.Proxy(t, server.Addr())
	client := newSQSClient(server.URL())
	queue := createQueue(t, client, "orders.fifo")
	topic := subscribed(t, server.URL(), "orders.fifo")
	b, err := sns.New(aws.Config{Endpoint: proxy.URL(t, server.URL()), RequestTimeout: time.Minute})
	testutil.Must(t, err)
	far{
		broker:      b,
		destination: topic,
		few:         true,
		restart:     proxy.Cut,
		consume:     func(ctx context.Context, got func(message)) { consumeSQS(ctx, client, queue, got) },
	}.run(t)
}

// subscribed makes a topic and lets the queue of the same name subscribe to it.
func subscribed(t *testing.T, endpoint, name string) string {
	t.Helper()
	client := snssdk.New(snssdk.Options{
		BaseEndpoint: &endpoint,
		Region:       "eu-west-1",
		Credentials:  credentials.NewStaticCredentialsProvider("AKIDTEST", "secret", ""),
	})
	topic, err := client.CreateTopic(t.Context(), &snssdk.CreateTopicInput{Name: &name, Attributes: map[string]string{"FifoTopic": "true"}})
	testutil.Must(t, err)
	if _, err := client.Subscribe(t.Context(), &snssdk.SubscribeInput{
		TopicArn: topic.TopicArn, Protocol: sdk.String("sqs"),
		Endpoint:   sdk.String("arn:aws:sqs:eu-west-1:123456789012:" + name),
		Attributes: map[string]string{"RawMessageDelivery": "true"},
	}); err != nil {
		t.Fatal(err)
	}
	return *topic.TopicArn
}
