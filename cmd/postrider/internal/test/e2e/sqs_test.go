package e2e

import (
	"context"
	"os"
	"strconv"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	sqssdk "github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/sqs"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// TestSQS breaks all connections in place of a restart: the emulator forgets its
// queues when it ends.
func TestSQS(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	useAWS(t)
	server := testenv.StartMoto(t)
	proxy := testenv.Proxy(t, server.Addr())
	client := newSQSClient(server.URL())
	queue := createQueue(t, client, "orders.fifo")
	b, err := sqs.New(aws.Config{Endpoint: proxy.URL(t, server.URL()), RequestTimeout: time.Minute, FIFO: true})
	testutil.Must(t, err)
	far{
		broker:  b,
		restart: proxy.Cut,
		consume: func(ctx context.Context, got func(message)) { consumeSQS(ctx, client, queue, got) },
	}.run(t)
}

// useAWS gives the SDK's default chain what it needs, for the rest of the process:
// t.Setenv is not for parallel tests.
func useAWS(t *testing.T) {
	t.Helper()
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "AKIDTEST", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": "eu-west-1"} {
		testutil.Must(t, os.Setenv(name, value))
	}
}

func newSQSClient(endpoint string) *sqssdk.Client {
	return sqssdk.New(sqssdk.Options{
		BaseEndpoint: &endpoint,
		Region:       "eu-west-1",
		Credentials:  credentials.NewStaticCredentialsProvider("AKIDTEST", "secret", ""),
	})
}

func createQueue(t *testing.T, client *sqssdk.Client, name string) string {
	t.Helper()
	out, err := client.CreateQueue(t.Context(), &sqssdk.CreateQueueInput{QueueName: &name, Attributes: map[string]string{"FifoQueue": "true"}})
	testutil.Must(t, err)
	return *out.QueueUrl
}

// consumeSQS deletes each message after it has handed it on.
func consumeSQS(ctx context.Context, client *sqssdk.Client, queue string, got func(message)) {
	for ctx.Err() == nil {
		out, err := client.ReceiveMessage(ctx, &sqssdk.ReceiveMessageInput{QueueUrl: &queue, MaxNumberOfMessages: 10, MessageAttributeNames: []string{"All"}})
		if err != nil || len(out.Messages) == 0 {
			pause(ctx)
			continue
		}
		done := make([]types.DeleteMessageBatchRequestEntry, len(out.Messages))
		for i, m := range out.Messages {
			e, err := sqs.Read(m)
			if err != nil {
				panic(err)
			}
			got(message{id: e.Headers["ce-id"], key: e.Headers["ce-subject"], payload: e.Payload})
			done[i] = types.DeleteMessageBatchRequestEntry{Id: sdk.String(strconv.Itoa(i)), ReceiptHandle: m.ReceiptHandle}
		}
		// A message whose deletion fails comes again after the queue's visibility timeout.
		_, _ = client.DeleteMessageBatch(ctx, &sqssdk.DeleteMessageBatchInput{QueueUrl: &queue, Entries: done})
	}
}
