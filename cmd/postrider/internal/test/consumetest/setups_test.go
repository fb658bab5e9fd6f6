package consumetest

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// This suite plays ordinary set-ups through "relay" and "consume". Events must flow unaided, unless
// the table in setUpsPage has a step. Then the log and "doctor" must print that step, and it must be enough.

const setUpsPage = "docs/guides/publishing.md"

// stockBroker is a broker with its stock settings, and the first example of its page in the manual.
type stockBroker struct {
	name  string // as in the manual's table
	inCI  bool
	start func(t *testing.T) stockServer
	// source is the option of "consume --from" that names the topic.
	source string
	// The example may have options, routes, and commands that prepare the server.
	options, routes string
	declare         func(t *testing.T, url, topic string)
}

type stockServer interface {
	URL() string
	Addr() string
	Start()
	Stop()
	Kill()
	Wipe()
}

var stockBrokers = []stockBroker{
	{name: "Kafka", source: "topic", start: func(t *testing.T) stockServer { return testenv.StartKafka(t) }},
	{name: "JetStream", source: "stream", options: "create_stream: true", start: func(t *testing.T) stockServer {
		return testenv.StartNATS(t, testenv.NATSConfig{})
	}},
	{name: "Redis", source: "stream", inCI: true, start: func(t *testing.T) stockServer {
		return testenv.StartRedis(t, testenv.RedisConfig{Extra: "save 3600 1 300 100 60 10000"})
	}},
	{name: "RabbitMQ", source: "queue", routes: `routes: [{destination: "shop/{topic}"}]`, declare: declareBinding, start: func(t *testing.T) stockServer {
		return testenv.StartRabbitMQ(t, testenv.RabbitMQConfig{})
	}},
	{name: "Artemis", source: "queue", start: func(t *testing.T) stockServer { return testenv.StartArtemis(t) }},
}

// setUps follow each other in one life of a server, because some servers take long to start.
var setUps = []struct {
	name string // as in the manual's table
	play func(s *system)
}{
	{"The consumer starts first", func(s *system) {
		s.deployAnew("refunds")
		s.startConsumer()
		s.startRelay()
		s.write()
	}},
	{"The producer starts first", func(s *system) {
		s.deployAnew("orders")
		s.write()
		s.startRelay()
		s.awaitRelay()
		s.startConsumer()
	}},
	{"A clean restart", func(s *system) {
		s.server.Stop()
		s.write()
		s.server.Start()
	}},
	{"A crash", func(s *system) {
		s.server.Kill()
		s.write()
		s.server.Start()
	}},
	{"A fresh data folder", func(s *system) {
		s.server.Kill()
		s.server.Wipe()
		s.write()
		s.server.Start()
	}},
	{"A rolling deploy", func(s *system) {
		oldRelay, oldConsumer := s.relay, s.consumer
		s.startRelay()
		s.startConsumer()
		s.write()
		awaitReady(s.t, s.relay)
		awaitReady(s.t, s.consumer)
		oldRelay.MustStop(s.t)
		oldConsumer.MustStop(s.t)
		s.write()
	}},
	{"A new address", func(s *system) {
		s.stop()
		s.url = s.proxy.URL(s.t, s.server.URL())
		s.write()
		s.startRelay()
		s.startConsumer()
	}},
}

func TestSetUps_FlowUnaidedOrAfterTheManualsStep(t *testing.T) {
	t.Parallel()
	for _, broker := range stockBrokers {
		t.Run(broker.name, func(t *testing.T) {
			if !broker.inCI {
				tier.Full(t)
			}
			t.Parallel()
			s := &system{t: t, stockBroker: broker, server: broker.start(t)}
			s.url, s.proxy = s.server.URL(), testenv.Proxy(t, s.server.Addr())
			for _, setUp := range setUps {
				t.Log(setUp.name)
				s.step = stepInManual(t, broker.name, setUp.name)
				setUp.play(s)
				if s.step != "" {
					s.takeStep()
				}
				s.awaitEvents()
			}
		})
	}
}

// stepInManual returns the words that the manual's table quotes from a message, or "" if it has no step.
func stepInManual(t *testing.T, broker, setUp string) string {
	_, section, found := strings.Cut(clitest.Shipped(t, setUpsPage), "\n## Set-ups that need a step\n")
	if !found {
		t.Fatalf("%s lacks the table of steps", setUpsPage)
	}
	section, _, _ = strings.Cut(section, "\n## ")
	for _, row := range regexp.MustCompile("(?m)^\\| (.+?) \\| (.+?) \\| `(.+?)` \\|").FindAllStringSubmatch(section, -1) {
		if strings.Contains(row[1], broker) && strings.Contains(strings.ToLower(row[2]), strings.ToLower(setUp)) {
			return row[3]
		}
	}
	return ""
}

// system is a producer's relay and a consumer, with a database each, around one server.
type system struct {
	stockBroker
	t      *testing.T
	server stockServer
	proxy  *testenv.FaultProxy // another address of the server

	url, topic      string
	outbox, inbox   clitest.Database
	handler         *recordingHandler
	relay, consumer clitest.Running
	written         []string
	step            string // of the present set-up
}

// deployAnew replaces the system with one that has never run.
func (s *system) deployAnew(topic string) {
	if s.handler != nil {
		s.stop()
	}
	s.topic, s.written, s.handler = topic, nil, newRecordingHandler(s.t, acceptAll)
	s.outbox, s.inbox = clitest.NewFileDB(s.t).Migrated(s.t), clitest.NewFileDB(s.t)
	if s.declare != nil {
		s.declare(s.t, s.url, topic)
	}
}

// relayEnv configures the relay, with further options for its broker.
func (s *system) relayEnv(options ...string) []string {
	options = append(options, s.options)
	text := fmt.Sprintf("brokers: [{url: %q, options: {%s}}]\n%s", s.url, strings.Join(options, ", "), s.routes)
	return append(s.outbox.Env(), "POSTRIDER_CONFIG="+clitest.PutFile(s.t, s.t.TempDir(), "postrider.yaml", text))
}

func (s *system) startRelay() { s.relay = clitest.StartRelay(s.t, s.relayEnv()) }

func (s *system) startConsumer() {
	s.consumer = startConsumer(s.t, s.inbox.Env(), "billing", s.url+"?"+s.source+"="+s.topic, s.handler.url)
}

func (s *system) stop() {
	s.relay.MustStop(s.t)
	s.consumer.MustStop(s.t)
}

// write adds some events of one key.
func (s *system) write() {
	for range 3 {
		payload := strconv.Itoa(len(s.written))
		clitest.Must(s.t, s.outbox.Env(), "write", "--topic", s.topic, "--key", "k", "--payload", payload)
		s.written = append(s.written, payload)
	}
}

// awaitRelay returns when the relay has sent all events, or has asked for the step.
func (s *system) awaitRelay() {
	if s.step != "" {
		s.relay.WaitFor(s.t, s.step)
	} else {
		clitest.AwaitRows(s.t, s.outbox, s.relay, "outbox", 0)
	}
}

// awaitEvents requires that the handler gets each event once, and in order.
func (s *system) awaitEvents() {
	var got []string
	clitest.Eventually(s.t, func() bool {
		got = s.handler.bodies()
		return len(got) >= len(s.written)
	}, func() string {
		return fmt.Sprintf("%d of %d events\nrelay:\n%s\nconsume:\n%s", len(got), len(s.written), s.relay.Errors, s.consumer.Errors)
	})
	if !slices.Equal(got, s.written) {
		s.t.Fatalf("the handler got %q, want %q", got, s.written)
	}
	clitest.AwaitRows(s.t, s.outbox, s.relay, "outbox", 0)
}

var (
	printedVariable = regexp.MustCompile(`POSTRIDER_RELAY__CONFIRM_MOVE=\S+`)
	printedOption   = regexp.MustCompile(`set (create_\w+: true)`)
)

// takeStep does what "doctor" prints. A setting is removed again, so that it helps no later set-up.
func (s *system) takeStep() {
	s.awaitRelay()
	advice := clitest.Fails(s.t, s.relayEnv(), "doctor", "--topic", s.topic)
	clitest.Contains(s.t, advice, s.step)
	if len(s.handler.bodies()) == len(s.written) {
		s.t.Fatalf("the manual has the step %q, but the events flow without it", s.step)
	}
	var env []string
	if variable := printedVariable.FindString(advice); variable != "" {
		env = append(s.relayEnv(), variable)
	} else if option := printedOption.FindStringSubmatch(advice); option != nil {
		env = s.relayEnv(option[1])
	} else {
		s.declare(s.t, s.url, s.topic)
		return
	}
	s.relay.Stop()
	s.relay = clitest.StartRelay(s.t, env)
	s.awaitEvents()
	s.relay.MustStop(s.t)
	s.startRelay()
	s.write()
}

func awaitReady(t *testing.T, r clitest.Running) {
	t.Helper()
	address := "http://" + clitest.AdminAddress(t, r) + "/readyz"
	clitest.Eventually(t, func() bool {
		status, _ := clitest.Get(t, address)
		return status == http.StatusOK
	}, r.Errors.String)
}

// declareBinding does what the commands of RabbitMQ's page do.
func declareBinding(t *testing.T, url, topic string) {
	conn, err := amqp.Dial(url)
	testutil.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testutil.Must(t, err)
	testutil.Must(t, ch.ExchangeDeclare("shop", "topic", true, false, false, false, nil))
	var arguments amqp.Table
	clitest.DecodeJSON(t, regexp.MustCompile(`arguments='(.+)'`).FindStringSubmatch(clitest.Shipped(t, "docs/brokers/rabbitmq.md"))[1], &arguments)
	arguments["x-delivery-limit"] = int64(arguments["x-delivery-limit"].(float64))
	_, err = ch.QueueDeclare(topic, true, false, false, false, arguments)
	testutil.Must(t, err)
	testutil.Must(t, ch.QueueBind(topic, topic+".#", "shop", false, nil))
}
