package consumetest

import (
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"cloud.google.com/go/pubsub/v2/pstest"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

const consumerPages = "../../../../../docs/brokers/"

// pageExample is what the first Go example of a broker's page needs around it.
type pageExample struct {
	// imports are its packages, of which Postrider's own begin with a slash.
	imports []string
	// host is the address that it prints, if any. The test puts its own server there.
	host string
	// The relay sends events of the topic to the broker.
	broker, topic string
	// server is the address, or the value of the variables url and connectionString.
	server string
}

// pageProgram prints the first message that a page's client receives.
const pageProgram = `package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/postrider/postrider/consumer"
)

var (
	pages = map[string]func() (consumer.Client, error){}

	url, connectionString = os.Args[2], os.Args[2]
)

func main() {
	client, err := pages[os.Args[1]]()
	if err != nil {
		panic(err)
	}
	if _, serves := client.(http.Handler); serves {
		go func() { panic(http.ListenAndServe(url, nil)) }()
	}
	for ; ; time.Sleep(100 * time.Millisecond) {
		deliveries, err := client.Receive(context.Background(), 1)
		if err == nil {
			fmt.Println("received", string(deliveries[0].Payload), deliveries[0].Receipt.Ack(context.Background()))
		} else {
			fmt.Println(err)
		}
	}
}
`

// The package examples/inbox runs the pages that show a user's own client.
func TestPages_TheFirstExampleReceivesAnEvent(t *testing.T) {
	tier.Full(t)
	t.Setenv("AWS_ACCESS_KEY_ID", "AKIDTEST")
	t.Setenv("AWS_SECRET_ACCESS_KEY", clitest.Canary)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_ENDPOINT_URL", testenv.Moto(t).URL())
	dir := t.TempDir()
	examples := pageExamples(t, dir)
	files := []string{clitest.PutFile(t, dir, "main.go", pageProgram)}
	pages, err := filepath.Glob(consumerPages + "*.md")
	testutil.Must(t, err)
	for _, page := range pages {
		name := strings.TrimSuffix(filepath.Base(page), ".md")
		if e, ok := examples[name]; ok {
			files = append(files, clitest.PutFile(t, dir, name+".go", e.source(t, name)))
		} else if !slices.Contains([]string{"README", "eventbridge", "file", "kinesis", "mqtt", "sqlinbox"}, name) { // no client
			t.Errorf("no test runs the example of %s", page)
		}
	}
	program := filepath.Join(dir, "pages")
	if out, err := exec.Command("go", append([]string{"build", "-ldflags=-s -w", "-o", program}, files...)...).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for name, e := range examples {
		t.Run(name, func(t *testing.T) {
			var out testutil.Buffer
			cmd := exec.CommandContext(t.Context(), program, name, e.server)
			cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &out, &out
			testutil.Must(t, cmd.Start())
			t.Cleanup(func() { _ = cmd.Wait() }) // the context kills it
			env := clitest.NewFileDB(t).Migrated(t).Env()
			clitest.Must(t, env, "write", "--topic", e.topic, "--key", "k", "--payload", "17")
			clitest.StartCommand(t, env, "relay", "--broker", e.broker)
			clitest.Eventually(t, func() bool { return strings.Contains(out.String(), "received 17 <nil>") }, out.String)
		})
	}
}

// firstBlock returns the first block of code in a language of a page's section on consuming.
func firstBlock(t *testing.T, page, language string) string {
	t.Helper()
	text, err := os.ReadFile(consumerPages + page + ".md")
	testutil.Must(t, err)
	_, consuming, _ := strings.Cut(string(text), "\n## Consuming ")
	_, block, _ := strings.Cut(consuming, "```"+language+"\n")
	block, _, found := strings.Cut(block, "```")
	if !found {
		t.Fatalf("the page %s has no %s block", page, language)
	}
	return block
}

// source returns a file that registers the page's example.
func (e pageExample) source(t *testing.T, page string) string {
	t.Helper()
	code := firstBlock(t, page, "go")
	if !strings.Contains(code, e.host) {
		t.Fatalf("the page %s does not print %s", page, e.host)
	}
	if e.host != "" {
		code = strings.Replace(code, e.host, e.server, 1)
	}
	imports := strings.ReplaceAll(strings.Join(e.imports, "\n"), `"/`, `"github.com/postrider/postrider/`)
	return fmt.Sprintf(`package main
import ("github.com/postrider/postrider/consumer"; %s)
func init() { pages[%q] = func() (consumer.Client, error) { %s return client, err } }`, imports, page, code)
}

// pageExamples prepares the servers as the pages ask.
func pageExamples(t *testing.T, dir string) map[string]pageExample {
	t.Helper()
	kafka, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	testutil.Must(t, err)
	t.Cleanup(kafka.Close)
	kafkaURL := "kafka://" + kafka.ListenAddrs()[0]

	natsURL := testenv.StartNATS(t, testenv.NATSConfig{}).URL()
	conn, err := natsgo.Connect(natsURL)
	testutil.Must(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn)
	testutil.Must(t, err)
	_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "orders", Subjects: []string{"orders", "orders.>"}})
	testutil.Must(t, err)

	const topic = "projects/shop/topics/orders"
	pubsub, gcloud := pstest.NewServer(), firstBlock(t, "pubsub", "sh")
	t.Cleanup(func() { pubsub.Close() })
	t.Setenv("PUBSUB_EMULATOR_HOST", pubsub.Addr)
	clitest.Contains(t, gcloud, "subscriptions create billing --topic orders ")
	_, err = pubsub.GServer.CreateTopic(t.Context(), &pubsubpb.Topic{Name: topic})
	testutil.Must(t, err)
	_, err = pubsub.GServer.CreateSubscription(t.Context(), &pubsubpb.Subscription{
		Name: "projects/shop/subscriptions/billing", Topic: topic, EnableMessageOrdering: strings.Contains(gcloud, "--enable-message-ordering"),
	})
	testutil.Must(t, err)

	moto := testenv.Moto(t).URL()
	client := sqs.New(sqs.Options{BaseEndpoint: &moto, Region: "eu-west-1", Credentials: credentials.NewStaticCredentialsProvider("AKIDTEST", clitest.Canary, "")})
	_, err = client.CreateQueue(t.Context(), &sqs.CreateQueueInput{QueueName: new("billing.fifo"), Attributes: map[string]string{"FifoQueue": "true"}})
	testutil.Must(t, err)

	secret := clitest.PutFile(t, dir, "webhook.secret", "whsec_"+base64.StdEncoding.EncodeToString(make([]byte, 32)))
	hook, redis := testenv.UnusedAddr(t), testenv.StartRedis(t, testenv.RedisConfig{}).URL()
	artemis, rabbit := testenv.Artemis(t).URL(), testenv.RabbitMQ(t).URL()
	return map[string]pageExample{
		"amqp10": {imports: []string{`"/consumer/amqp10"`}, server: artemis, broker: artemis, topic: "billing"},
		"nats":   {imports: []string{`"/consumer/nats"`}, host: "nats://localhost", server: natsURL, broker: natsURL, topic: "orders"},
		"kafka": {
			imports: []string{`"/consumer/kafka"`, `broker "/broker/kafka"`},
			host:    "kafka://kafka-1:9092,kafka-2:9092", server: kafkaURL, broker: kafkaURL, topic: "orders",
		},
		"pubsub":   {imports: []string{`"/broker/pubsub/consumer/pubsub"`, `broker "/broker/pubsub"`}, broker: "pubsub://shop", topic: "orders"},
		"rabbitmq": {imports: []string{`"/consumer/rabbitmq"`, `amqp "github.com/rabbitmq/amqp091-go"`}, server: rabbit, broker: rabbit, topic: "billing"},
		"redis":    {imports: []string{`"/consumer/redis"`, `broker "/broker/redis"`}, host: "redis://localhost", server: redis, broker: redis, topic: "orders"},
		"sqs-sns":  {imports: []string{`"/broker/aws/consumer/sqs"`, `"/broker/aws"`}, broker: "sqs://eu-west-1?fifo=true", topic: "billing"},
		"webhook": {
			imports: []string{`"/consumer/webhook"`, `"net/http"`},
			server:  hook, broker: "http://" + hook + "/hook?allow_private=127.0.0.1&secret_file=" + secret, topic: "orders",
		},
	}
}
