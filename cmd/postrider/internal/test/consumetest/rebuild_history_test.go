//go:build unix

package consumetest

import (
	"crypto/rand"
	"fmt"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// behindHistory is [behindConsume] with a broker that has lost the first events.
func behindHistory(t *testing.T) rebuilt {
	c := behindConsume(t)
	stream, err := c.in.js.Stream(t.Context(), c.in.stream)
	testutil.Must(t, err)
	testutil.Must(t, stream.Purge(t.Context()))
	c.awaitHistory(t)
	return c
}

func (c rebuilt) awaitHistory(t *testing.T) {
	clitest.Eventually(t, func() bool { return len(c.d.Texts(t, "SELECT id FROM consume_billing")) == 0 }, func() string { return "events wait" })
}

func TestRebuild_TakesTheWholeHistoryAgain(t *testing.T) {
	t.Parallel()
	c := behindHistory(t)
	for range 2 {
		result := c.rebuild(t, c.empty, "--yes")
		clitest.Contains(t, result.Shown(), "rebuild finished")
		c.await(t, beforeRebuild)
	}
}

func TestRebuild_FailsIfEventsHaveExpiredDuringAnInterruption(t *testing.T) {
	t.Parallel()
	c := behindHistory(t)
	clitest.Contains(t, c.rebuild(t, c.empty+" && false", "--yes").Errors, "stays paused")
	c.d.Exec(t, "DELETE FROM consume_billing_delivered WHERE id <= 10")
	c.flags = []string{"--config", clitest.PutFile(t, t.TempDir(), "postrider.yaml", "databases: [{retention: 1s}]")}
	result := c.rebuild(t, c.empty, "--yes")
	if clitest.Contains(t, result.Shown(), "the history may lack those before"); result.Code == clitest.ExitFine {
		t.Error(result.Shown())
	}
	c.send(t, beforeRebuild, beforeRebuild+1) // the consumer goes on
	c.await(t, beforeRebuild-10+1)
}

func TestRebuild_RefusesAHistoryThatWasPruned(t *testing.T) {
	t.Parallel()
	c := behindHistory(t)
	clitest.Must(t, c.d.Env(), "prune", "--consumer", "billing", "--until", "0s", "--yes")
	c.send(t, beforeRebuild, beforeRebuild+1)
	c.await(t, beforeRebuild+1)
	c.awaitHistory(t)
	clitest.Contains(t, c.rebuild(t, c.empty, "--since", "1h", "--dry-run").Shown(), "has pruned the history")
}

// No row number proves here that the history has the first event.
func TestRebuild_KnowsTheBeginningOfAQueue(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d, queue := clitest.NewFileDB(t).Migrated(t), rand.Text()
	url := testenv.RabbitMQ(t).URL()
	for _, key := range []string{"erased", "kept"} {
		clitest.Must(t, d.Env(), "write", "--topic", queue, "--key", key, "--payload", "{}")
		clitest.Must(t, d.Env(), "relay", "--once", "--broker", url+"?create_queue=true")
	}
	from := url + "?shared=true&queue=" + queue
	clitest.AwaitRows(t, d, startConsumer(t, d.Env(), "billing", from, "stdout:"), "consume_billing_delivered", 2)
	d.Exec(t, "INSERT INTO inbox (consumer, identity) VALUES ('billing', '1')")
	clitest.Must(t, d.Env(), "erase", "--consumer", "billing", queue, "erased", "--yes")
	clitest.Contains(t, clitest.Must(t, d.Env(), "rebuild", "--consumer", "billing", "--from", from, "--dry-run"), "from the consumer's history")
}

// The replay here stands for a rebuild that was killed in the middle of its own.
func TestRebuild_KeepsTheOrderIfAHalfReplayedHistoryWasResumed(t *testing.T) {
	t.Parallel()
	c := behindHistory(t)
	c.d.Exec(t, "ALTER TABLE consume_billing ADD CONSTRAINT refuse CHECK (generation = 0)")
	clitest.Contains(t, c.rebuild(t, c.empty, "--yes").Errors, "replaying")
	c.d.Exec(t, "ALTER TABLE consume_billing DROP CONSTRAINT refuse")
	clitest.Must(t, c.d.Env(), "operations", "abort", "1", "--consumer", "billing")
	clitest.Must(t, c.d.Env(), "replay", "--consumer", "billing", "--to-row", "10", "--yes")
	clitest.Must(t, c.d.Env(), "resume", "--consumer", "billing")
	c.await(t, 10)
	clitest.Contains(t, c.rebuild(t, c.empty, "--yes").Shown(), "rebuild finished")
	c.checkOrder(t, beforeRebuild)
}

// A new stream has removed nothing, and yet lacks what the handler got from the old one.
func TestRebuild_NoticesThatTheLogIsYoungerThanItsConsumer(t *testing.T) {
	t.Parallel()
	d, old, moved := clitest.NewPG(t), newInflow(t), newInflow(t)
	handler := readModel(t, d)
	c := rebuilt{d: d, in: old, empty: fmt.Sprintf("psql '%s' -qc 'TRUNCATE model'", d.URL)}
	c.ids = func() []string { return d.Texts(t, "SELECT id FROM model ORDER BY place") }
	first := startConsumer(t, d.Env(), "billing", old.url, handler)
	c.send(t, 0, beforeRebuild)
	c.await(t, beforeRebuild)
	first.Stop()
	d.Exec(t, "UPDATE inbox SET applied_at = applied_at - interval '1 hour'")

	c.in = moved
	startConsumer(t, d.Env(), "billing", moved.url, handler)
	c.send(t, beforeRebuild, afterRebuild)
	c.await(t, afterRebuild)
	for range 2 { // the first rebuild renews the inbox's entries
		clitest.Contains(t, c.rebuild(t, c.empty, "--yes").Shown(), "the log begins at", "from the consumer's history", "rebuild finished")
		c.checkOrder(t, afterRebuild)
	}
}

func TestRebuild_AppliesNoSkippedEventUnasked(t *testing.T) {
	t.Parallel()
	c := behindConsume(t)
	c.flags = []string{"--config", clitest.PutFile(t, t.TempDir(), "postrider.yaml", "consumers: [{name: billing, start: end}]")}
	clitest.Contains(t, c.rebuild(t, c.empty, "--yes").Errors, "did not start at the beginning", "--since")
	c.await(t, beforeRebuild)
	clitest.Contains(t, c.rebuild(t, c.empty, "--dry-run", "--since", "1h").Out, "from the broker")
}
