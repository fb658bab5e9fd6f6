package consumetest

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/bench"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
	"github.com/postrider/postrider/internal/test/servicebustest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestServiceBus_TheCommandsTakeAConnectionString(t *testing.T) {
	t.Parallel()
	bus := servicebustest.Start(t, servicebustest.Config{})
	bus.CreateQueue("orders", true)
	text := bus.ConnectionString(bus.Addr())
	relayAndConsume(t, "orders", text, text+"EntityPath=orders?sessions=2")

	env := clitest.NewFileDB(t).Migrated(t).Env()
	clitest.Must(t, env, "doctor", "--broker", text, "--topic", "orders")
	for words, args := range map[string][]string{
		"create the queue":      {"doctor", "--broker", text, "--topic", "missing"},
		"check the credentials": {"doctor", "--broker", strings.Replace(text, "SharedAccessKey=", "SharedAccessKey=x", 1), "--topic", "orders"},
		"cannot make":           {"verify", "--broker", text},
		"sb+emulator://":        {"config", "print", "--broker", text},
		"queue: missing":        {"consume", "--name", "billing", "--from", text, "--to", "stdout:"},
	} {
		shown := clitest.Program(t, env, args...).Shown()
		if clitest.Contains(t, shown, words); strings.Contains(shown, servicebustest.Key[:8]) {
			t.Errorf("%s shows the key:\n%s", args[0], shown)
		}
	}
}

func TestConsume_FromArtemis(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	url, queue := testenv.Artemis(t).URL(), rand.Text()
	relayAndConsume(t, queue, url, url+"?queue="+queue)
}

func TestBench_OverAMQP10(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	drain := func(broker string) string {
		return clitest.Must(t, clitest.NewFileDB(t).Env(), "bench", "drain", "--events", "200", "--keys", "10", "--broker", broker)
	}
	url := testenv.Artemis(t).URL()
	t.Log(drain(url))
	conn, err := amqp10conn.Dial(t.Context(), amqp10conn.Settings{URL: url})
	testutil.Must(t, err)
	defer conn.Close()
	if err := conn.DeleteQueue(bench.Topic); err == nil || !strings.Contains(err.Error(), "does not exist") {
		t.Errorf("deleting the queue after the run: %v", err)
	}

	bus := servicebustest.Start(t, servicebustest.Config{})
	bus.CreateQueue(bench.Topic, true)
	drain(bus.ConnectionString(bus.Addr()))
	if got := len(bus.Messages(bench.Topic)); got < 200 {
		t.Errorf("%d messages at Service Bus", got)
	}
}
