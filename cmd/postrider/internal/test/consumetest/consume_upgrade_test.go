//go:build unix

package consumetest

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// thirdRelease is the last one whose consumers stored no position.
const thirdRelease = "dbffa5a3bf384b2585db8df9b0d424ecfc69d0ae"

// At the upgrade, some events are delivered, some wait in the consumer's outbox and some in the
// broker, which also has a duplicate of each earlier one. The handler has no inbox.
func TestConsume_ContinuesWhereTheThirdReleaseStopped(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	released := testenv.ReleasedCommand(t, thirdRelease)
	for source, kind := range map[string]string{"jetstream": "postgres", "kfake": "mongodb", "redis": "sqlite"} {
		t.Run(source+" "+kind, func(t *testing.T) {
			t.Parallel()
			const keys = 3
			s, shop, billing := logSources[source](t), clitest.NewFileDB(t).Migrated(t), reconcileDatabases[kind](t)
			broker, topic := s.destination(t)
			if source == "redis" {
				topic = topic[:len(topic)-len(".orders")]
			}
			send := func(events int) {
				for n := range events {
					shop.Exec(t, fmt.Sprintf("INSERT INTO outbox (event_id, topic, key, payload) VALUES ('00000000-0000-4000-8000-%012d', '%s', '%d', '%[1]d')", n, topic, n%keys))
				}
				clitest.Must(t, shop.Env(), "relay", "--once", "--broker", broker)
			}
			var down atomic.Bool
			var refused atomic.Int64
			h := newRecordingHandler(t, func(string) int {
				if down.Load() {
					refused.Add(1)
					return http.StatusServiceUnavailable
				}
				return http.StatusOK
			})

			var log testutil.Buffer
			old := exec.CommandContext(t.Context(), released, "consume", "--migrate", "--database", billing.URL, "--name", "billing", "--from", s.url, "--to", h.url)
			old.Env, old.Stderr = []string{"POSTRIDER_ADMIN__LISTEN=off"}, &log
			testutil.Must(t, old.Start())
			send(10)
			h.await(t, clitest.Running{Errors: &log}, 10)
			down.Store(true)
			send(20)
			clitest.Eventually(t, func() bool { return refused.Load() > 0 }, log.String)
			testutil.Must(t, old.Process.Signal(syscall.SIGTERM))
			testutil.Must(t, old.Wait())
			send(30)
			down.Store(false)

			var seen [keys]int
			for _, request := range h.await(t, startConsumer(t, billing.Env(), "billing", s.url, h.url), 30) {
				n, err := strconv.Atoi(request.body)
				if err != nil || n/keys != seen[n%keys] {
					t.Fatalf("event %s arrived after %d others of its key", request.body, seen[n%keys])
				}
				request.expect(t, request.body, "webhook-id", fmt.Sprintf("00000000-0000-4000-8000-%012d", n))
				seen[n%keys]++
			}
		})
	}
}

// claimsOnlyRelease is the last one that took all messages of one id and digest for duplicates.
const claimsOnlyRelease = "968f0876e9b6d3f46a70e58060c42036bd307c02"

// The producer sends each earlier message again after the upgrade, and then some that only look like them.
func TestConsume_ContinuesWhereTheFourthReleaseStopped(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	released := testenv.ReleasedCommand(t, claimsOnlyRelease)
	type producer = func(id, payload, kind string)
	for name, open := range map[string]func(*testing.T) (url string, _ producer){
		"jetstream": func(t *testing.T) (string, producer) {
			in := newInflow(t)
			return in.url, func(id, payload, kind string) { in.publish(t, "orders", payload, "id", id, "kind", kind) }
		},
		"rabbitmq": func(t *testing.T) (string, producer) {
			url, queue := testenv.RabbitMQ(t).URL(), rand.Text()
			conn, err := amqp.Dial(url)
			testutil.Must(t, err)
			t.Cleanup(func() { conn.Close() })
			channel, err := conn.Channel()
			testutil.Must(t, err)
			_, err = channel.QueueDeclare(queue, true, false, false, false, amqp.Table{amqp.SingleActiveConsumerArg: true})
			testutil.Must(t, err)
			return url + "?queue=" + queue, func(id, payload, kind string) {
				testutil.Must(t, channel.Publish("", queue, false, false, amqp.Publishing{MessageId: id, Type: kind, Body: []byte(payload)}))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const uuid = "00000000-0000-4000-8000-000000000001"
			from, send := open(t)
			d, h := clitest.NewFileDB(t), newRecordingHandler(t, acceptAll)
			var log testutil.Buffer
			old := exec.CommandContext(t.Context(), released, "consume", "--migrate", "--database", d.URL, "--name", "billing", "--from", from, "--to", h.url)
			old.Env, old.Stderr = []string{"POSTRIDER_ADMIN__LISTEN=off"}, &log
			testutil.Must(t, old.Start())
			earlier := func() {
				send(uuid, "a", "placed")
				send("2", "b", "placed")
				send("3", "on", "switched")
			}
			earlier()
			h.await(t, clitest.Running{Errors: &log}, 3)
			testutil.Must(t, old.Process.Signal(syscall.SIGTERM))
			testutil.Must(t, old.Wait())
			earlier()
			send(uuid, "a", "paid")
			send("2", "b", "paid")
			send("3", "off", "switched")
			send("3", "on", "switched")
			send("4", "end", "placed")

			r := startConsumer(t, d.Env(), "billing", from, h.url)
			var applied []string
			inbox := map[string]bool{}
			for n := 1; !slices.Contains(applied, "end"); n++ {
				if request := h.await(t, r, n)[n-1]; !inbox[request.Get("webhook-id")] {
					inbox[request.Get("webhook-id")], applied = true, append(applied, request.body)
				}
			}
			if want := []string{"a", "b", "on", "a", "b", "off", "on", "end"}; !slices.Equal(applied, want) {
				t.Errorf("applied %q, want %q", applied, want)
			}
		})
	}
}
