package relaytest

import (
	"fmt"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

func TestRelayOnce_RestoresLanes(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		env := append(d.Env(), "POSTRIDER_BROKER=stdout:", "POSTRIDER_RELAY__LEASE=3s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=1s")
		clitest.Must(t, env, "migrate", "up")
		for _, damage := range []string{"DELETE FROM outbox_lane WHERE lane < 250", "UPDATE outbox_lane SET owner = 'gone'"} {
			d.Exec(t, damage)
			clitest.Must(t, env, "write", "--topic", "t", "--key", "k", "--payload", "x")
			r := clitest.Program(t, env, "relay", "--once")
			clitest.Contains(t, fmt.Sprintf("exit %d: %s", r.Code, r.Errors), "exit 0", "delivered 1 event\n")
			clitest.Must(t, env, "migrate", "status")
		}
	})
}
