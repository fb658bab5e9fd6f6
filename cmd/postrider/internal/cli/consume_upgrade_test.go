//go:build unix

package cli

import (
	"fmt"
	"net/http"
	"os/exec"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"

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
			s, shop, billing := logSources[source](t), newFileDB(t).migrated(t), reconcileDatabases[kind](t)
			broker, topic := s.destination(t)
			if source == "redis" {
				topic = topic[:len(topic)-len(".orders")]
			}
			send := func(events int) {
				for n := range events {
					shop.exec(t, fmt.Sprintf("INSERT INTO outbox (event_id, topic, key, payload) VALUES ('00000000-0000-4000-8000-%012d', '%s', '%d', '%[1]d')", n, topic, n%keys))
				}
				must(t, shop.env(), "relay", "--once", "--broker", broker)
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
			old := exec.CommandContext(t.Context(), released, "consume", "--migrate", "--database", billing.url, "--name", "billing", "--from", s.url, "--to", h.url)
			old.Env, old.Stderr = []string{"POSTRIDER_ADMIN__LISTEN=off"}, &log
			testutil.Must(t, old.Start())
			send(10)
			h.await(t, running{errors: &log}, 10)
			down.Store(true)
			send(20)
			eventually(t, func() bool { return refused.Load() > 0 }, log.String)
			testutil.Must(t, old.Process.Signal(syscall.SIGTERM))
			testutil.Must(t, old.Wait())
			send(30)
			down.Store(false)

			var seen [keys]int
			for _, request := range h.await(t, startConsumer(t, billing.env(), "billing", s.url, h.url), 30) {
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
