package consumetest

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"cloud.google.com/go/pubsub/v2/pstest"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// relayAndConsume sends an event through a broker to a handler.
func relayAndConsume(t *testing.T, topic, broker, from string) {
	t.Helper()
	d, h := clitest.NewFileDB(t).Migrated(t), newRecordingHandler(t, acceptAll)
	id := clitest.Lines(clitest.Must(t, d.Env(), "write", "--topic", topic, "--key", "k", "--payload", "17"))[0]
	clitest.Must(t, d.Env(), "relay", "--once", "--broker", broker)
	r := startConsumer(t, d.Env(), "billing", from, h.url)
	h.await(t, r, 1)[0].expect(t, "17", "ce-id", id, "ce-subject", "k", "ce-source", "postrider/default", "content-type", "application/json")
	r.MustStop(t)
}

// showsBacklog sends an event that a consumer with a full table leaves in the queue.
func showsBacklog(t *testing.T, topic, broker, from string) {
	t.Helper()
	d := clitest.NewFileDB(t).Migrated(t)
	clitest.Must(t, d.Env(), "write", "--topic", topic, "--key", "k", "--payload", "18")
	clitest.Must(t, d.Env(), "relay", "--once", "--broker", broker)
	clitest.Must(t, d.Env(), "migrate", "up", "--consumer", "billing")
	d.Exec(t, `INSERT INTO consume_billing (topic, headers) VALUES ('received', '{"postrider-topic":"t"}')`)
	r := startConsumer(t, d.Env(), "billing", from, "http://"+clitest.ClosedPort(t), "--max-backlog", "1")
	clitest.Eventually(t, func() bool {
		_, text := clitest.Get(t, "http://"+clitest.AdminAddress(t, r)+"/metrics")
		return strings.Contains(text, `inbox_source_backlog_messages{consumer="consume:billing"} 1`)
	}, r.Errors.String)
	r.MustStop(t)
}

func TestConsume_FromKafka(t *testing.T) {
	t.Parallel()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders", "refunds"))
	testutil.Must(t, err)
	t.Cleanup(cluster.Close)
	url := "kafka://" + cluster.ListenAddrs()[0]
	relayAndConsume(t, "orders", url, url+"?topic=refunds,orders")
}

func TestConsume_FromRedis(t *testing.T) {
	t.Parallel()
	url, stream := testenv.Redis(t).URL(), rand.Text()
	relayAndConsume(t, stream, url, url+"?stream="+stream)
}

func TestConsume_FromPubSub(t *testing.T) {
	t.Parallel()
	const topic = "projects/shop/topics/orders"
	server := pstest.NewServer()
	t.Cleanup(func() { server.Close() })
	_, err := server.GServer.CreateTopic(t.Context(), &pubsubpb.Topic{Name: topic})
	testutil.Must(t, err)
	_, err = server.GServer.CreateSubscription(t.Context(), &pubsubpb.Subscription{
		Name: "projects/shop/subscriptions/billing", Topic: topic, EnableMessageOrdering: true, AckDeadlineSeconds: 60,
	})
	testutil.Must(t, err)
	url := "pubsub://shop?emulator=" + server.Addr
	relayAndConsume(t, "orders", url, url+"&subscription=billing")

	env := clitest.NewFileDB(t).Env()
	startConsumer(t, env, "billing", url+"&subscription=billing", "stdout:")
	testutil.Eventually(t, "status says that the backlog is unknown", func() bool {
		return strings.Contains(clitest.Must(t, env, "status", "--consumer", "billing"), "in the broker: unknown")
	})
}

func TestConsume_FromRabbitMQ(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	url, queue := testenv.RabbitMQ(t).URL(), rand.Text()
	relayAndConsume(t, queue, url+"?create_queue=true", url+"?queue="+queue)
	showsBacklog(t, queue, url+"?create_queue=true", url+"?shared=true&queue="+queue)
}

func TestConsume_FromSQS(t *testing.T) {
	tier.Full(t)
	t.Setenv("AWS_ACCESS_KEY_ID", "AKIDTEST")
	t.Setenv("AWS_SECRET_ACCESS_KEY", clitest.Canary)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	endpoint, queue := testenv.Moto(t).URL(), rand.Text()
	client := sqs.New(sqs.Options{BaseEndpoint: &endpoint, Region: "eu-west-1", Credentials: credentials.NewStaticCredentialsProvider("AKIDTEST", clitest.Canary, "")})
	_, err := client.CreateQueue(t.Context(), &sqs.CreateQueueInput{QueueName: new(queue + ".fifo"), Attributes: map[string]string{"FifoQueue": "true"}})
	testutil.Must(t, err)
	url := "sqs://eu-west-1?endpoint=" + endpoint
	relayAndConsume(t, queue, url+"&fifo=true", url+"&queue="+queue+".fifo")
	showsBacklog(t, queue, url+"&fifo=true", url+"&queue="+queue+".fifo")
}

func TestConsume_AppliesChangedSubjects(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d, in := clitest.NewFileDB(t), newInflow(t)
	table := openIntake(t, d)
	for n, options := range []string{"&subjects=S.s0", "&subjects=S.s0,S.s1&ack_wait=3s", ""} {
		r, stop := readLog(t, table, logSource{url: in.url + strings.ReplaceAll(options, "S", in.stream)}, "")
		in.publish(t, "s0", strconv.Itoa(2*n))
		testutil.Eventually(t, "the client is bound", func() bool { return r.Status().Received > 0 })
		in.publish(t, fmt.Sprint("s", n), strconv.Itoa(2*n+1))
		awaitNumbers(t, d, 0, 2*n+2)
		stop()
	}
	durable, err := in.js.Consumer(t.Context(), in.stream, "billing")
	testutil.Must(t, err)
	if got := durable.CachedInfo().Config.AckWait; got != 3*time.Second {
		t.Errorf("ack_wait is %v", got)
	}
}
