// Package awstest is for the tests of this module: queues to read from, and a
// proxy that answers as AWS does where the emulator would not.
package awstest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/sns"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/postrider/postrider/internal/test/leaktest"
)

// Run runs a package's tests and checks them for leaks. Call it in TestMain. The tests get
// an environment that the SDK reads: credentials that the emulator accepts, a region, and
// shared files in a folder that nothing else uses.
func Run(m *testing.M) (exitCode int) {
	dir, err := os.MkdirTemp("", "postrider-aws-")
	if err != nil {
		panic(err)
	}
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID":           "AKIDTEST",
		"AWS_SECRET_ACCESS_KEY":       "secret",
		"AWS_REGION":                  "eu-west-1",
		"AWS_EC2_METADATA_DISABLED":   "true",
		"AWS_CONFIG_FILE":             filepath.Join(dir, "config"),
		"AWS_SHARED_CREDENTIALS_FILE": filepath.Join(dir, "credentials"),
	} {
		if err := os.Setenv(name, value); err != nil {
			panic(err)
		}
	}
	defer func() { _ = os.RemoveAll(dir) }()
	return leaktest.Run(m)
}

// WriteProfile replaces the shared credentials file by one with a single profile.
func WriteProfile(profile, accessKey string) error {
	file := os.Getenv("AWS_SHARED_CREDENTIALS_FILE")
	next := file + ".next"
	text := fmt.Sprintf("[%s]\naws_access_key_id = %s\naws_secret_access_key = secret\n", profile, accessKey)
	if err := os.WriteFile(next, []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(next, file)
}

// Queue is a queue of the test's own.
type Queue struct {
	Name, URL string
	client    *sqs.Client
	mu        sync.Mutex
	read      []types.Message
}

// Config is for the clients with which tests prepare and read the emulator.
func Config(endpoint string) sdk.Config {
	return sdk.Config{BaseEndpoint: &endpoint, Region: "eu-west-1", Credentials: credentials.NewStaticCredentialsProvider("AKIDTEST", "secret", "")}
}

// Client is for tests that ask the service something themselves.
func Client(endpoint string) *sqs.Client {
	return sqs.NewFromConfig(Config(endpoint))
}

// NewQueue makes a queue with a name of its own, also on a server that outlives the
// tests; the ending ".fifo" makes it a FIFO queue.
func NewQueue(t testing.TB, endpoint, ending string, attributes map[string]string) *Queue {
	t.Helper()
	q := &Queue{Name: fmt.Sprintf("q%016x", rand.Uint64()) + ending, client: Client(endpoint)}
	all := map[string]string{}
	if strings.HasSuffix(ending, ".fifo") {
		all["FifoQueue"] = "true"
	}
	maps.Copy(all, attributes)
	out, err := q.client.CreateQueue(t.Context(), &sqs.CreateQueueInput{QueueName: &q.Name, Attributes: all})
	if err != nil {
		t.Fatalf("create queue %s: %v", q.Name, err)
	}
	q.URL = *out.QueueUrl
	return q
}

// Messages returns all that the queue was sent so far, in its order.
func (q *Queue) Messages(t testing.TB) []types.Message {
	t.Helper()
	q.mu.Lock()
	defer q.mu.Unlock()
	for {
		out, err := q.client.ReceiveMessage(t.Context(), &sqs.ReceiveMessageInput{
			QueueUrl: &q.URL, MaxNumberOfMessages: 10, VisibilityTimeout: 3600,
			MessageAttributeNames:       []string{"All"},
			MessageSystemAttributeNames: []types.MessageSystemAttributeName{types.MessageSystemAttributeNameAll},
		})
		if err != nil {
			t.Fatalf("receive from %s: %v", q.Name, err)
		}
		if len(out.Messages) == 0 {
			return append([]types.Message(nil), q.read...)
		}
		q.read = append(q.read, out.Messages...)
		done := make([]types.DeleteMessageBatchRequestEntry, len(out.Messages))
		for i, m := range out.Messages {
			done[i] = types.DeleteMessageBatchRequestEntry{Id: sdk.String(strconv.Itoa(i)), ReceiptHandle: m.ReceiptHandle}
		}
		if _, err := q.client.DeleteMessageBatch(t.Context(), &sqs.DeleteMessageBatchInput{QueueUrl: &q.URL, Entries: done}); err != nil {
			t.Fatalf("delete from %s: %v", q.Name, err)
		}
	}
}

// Account is the emulator's.
const Account = "123456789012"

// NewTopic makes a topic with the queue's name and subscribes the queue to it. It
// returns the topic's ARN.
func NewTopic(t testing.TB, endpoint string, queue *Queue, raw bool) string {
	t.Helper()
	client := sns.NewFromConfig(Config(endpoint))
	attributes := map[string]string{}
	if strings.HasSuffix(queue.Name, ".fifo") {
		attributes["FifoTopic"] = "true"
	}
	topic, err := client.CreateTopic(t.Context(), &sns.CreateTopicInput{Name: &queue.Name, Attributes: attributes})
	if err != nil {
		t.Fatalf("create topic %s: %v", queue.Name, err)
	}
	in := &sns.SubscribeInput{
		TopicArn: topic.TopicArn, Protocol: sdk.String("sqs"),
		Endpoint: sdk.String("arn:aws:sqs:eu-west-1:" + Account + ":" + queue.Name),
	}
	if raw {
		in.Attributes = map[string]string{"RawMessageDelivery": "true"}
	}
	if _, err := client.Subscribe(t.Context(), in); err != nil {
		t.Fatalf("subscribe %s: %v", queue.Name, err)
	}
	return *topic.TopicArn
}
