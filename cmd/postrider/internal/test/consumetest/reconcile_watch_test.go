//go:build unix

package consumetest

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testutil"
)

// runningWatch is a "reconcile --watch".
type runningWatch struct {
	clitest.Running
	address string
}

func startWatch(t *testing.T, env []string, args ...string) runningWatch {
	t.Helper()
	r := clitest.StartCommand(t, env, append(slices.Clip(args), "--watch")...)
	r.WaitFor(t, "health checks and metrics")
	return runningWatch{r, regexp.MustCompile(`http://127[0-9.:]+`).FindString(r.Errors.String())}
}

// gauges are the metrics of a watch. A count is -1 if it is absent.
type gauges struct {
	missing, unknown float64
	proven           time.Time
}

func (w runningWatch) read(t *testing.T) gauges {
	t.Helper()
	_, text := clitest.Get(t, w.address+"/metrics")
	value := func(name string) float64 {
		found := regexp.MustCompile(`(?m)^postrider_reconcile_` + name + `\{consumer="billing",database="\w+"\} (.+)$`).FindStringSubmatch(text)
		if found == nil {
			return -1
		}
		n, err := strconv.ParseFloat(found[1], 64)
		testutil.Must(t, err)
		return n
	}
	return gauges{value("missing_events"), value("unknown_events"), time.UnixMilli(int64(1000 * value("proven_until_timestamp_seconds")))}
}

func (w runningWatch) await(t *testing.T, ok func(gauges) bool) {
	t.Helper()
	clitest.Eventually(t, func() bool { return ok(w.read(t)) }, func() string { return fmt.Sprintf("%+v\n%s", w.read(t), w.Errors) })
}

func (w runningWatch) expectStatus(t *testing.T, path string, want int) {
	t.Helper()
	if status, text := clitest.Get(t, w.address+path); status != want {
		t.Errorf("%s: got %d, want %d: %s", path, status, want, text)
	}
}

func TestReconcile_WatchOutlastsADatabaseThatCannotBeRead(t *testing.T) {
	t.Parallel()
	shop, billing := clitest.NewFileDB(t).Migrated(t), clitest.NewFileDB(t)
	billing.CreateFile(t)
	clitest.Must(t, shop.Env(), "write", "--topic", "orders", "--payload", "1")
	clitest.Must(t, shop.Env(), "relay", "--once", "--broker", "stdout:")
	args := []string{"reconcile", "--consumer", "billing", "--consumer-database", billing.URL, "--grace", "0s"}

	w := startWatch(t, shop.Env(), append(args, "--assume-missing", "--repair")...)
	w.WaitFor(t, "check failed")
	w.expectStatus(t, "/healthz", http.StatusOK)
	w.expectStatus(t, "/readyz", http.StatusServiceUnavailable)
	if got := w.read(t); got.missing != -1 || got.proven.Unix() != 0 {
		t.Errorf("before the first check: %+v", got)
	}
	billing.Migrated(t)
	w.await(t, func(g gauges) bool { return g.missing == 1 })
	w.expectStatus(t, "/readyz", http.StatusOK)
	clitest.Eventually(t, func() bool { return len(shop.Texts(t, "SELECT event_id FROM outbox")) == 1 }, w.Errors.String)
	w.MustStop(t)

	token := "POSTRIDER_ADMIN__TOKEN_FILE=" + clitest.PutFile(t, t.TempDir(), "token", "a-token-that-is-long-enough")
	w = startWatch(t, append(shop.Env(), token), args...)
	w.expectStatus(t, "/healthz", http.StatusOK)
	w.expectStatus(t, "/metrics", http.StatusUnauthorized)
	clitest.Contains(t, clitest.Fails(t, append(shop.Env(), "POSTRIDER_ADMIN__LISTEN="+w.address[len("http://"):]), append(args, "--watch")...), "admin.listen")
	clitest.Contains(t, clitest.Exits(t, clitest.ExitMistake, shop.Env(), append(args, "--watch", "--since", "soon")...).Errors, "is no time")
}

func TestReconcile_ReadsTheInboxOfTheConfiguredFunction(t *testing.T) {
	t.Parallel()
	shop, queue, books := clitest.NewFileDB(t).Migrated(t), clitest.NewFileDB(t), clitest.NewFileDB(t).Migrated(t)
	clitest.Must(t, queue.Env(), "migrate", "up", "--consumer", "billing")
	shop.Exec(t, "INSERT INTO outbox (topic, payload) VALUES ('orders', '1'), ('orders', '2')")
	clitest.Must(t, shop.Env(), "relay", "--once", "--broker", "stdout:")
	ids := shop.Texts(t, "SELECT event_id FROM outbox_delivered ORDER BY id")
	for _, id := range ids {
		queue.Exec(t, "INSERT INTO consume_billing (event_id, topic, payload) VALUES ('"+id+"', 'received', '1')")
	}
	clitest.Must(t, queue.Env(), "relay", "--once", "--prefix", "consume_billing", "--broker", "stdout:")
	books.Exec(t, "ALTER TABLE inbox RENAME TO seen; INSERT INTO seen (consumer, identity) VALUES ('ledger', '"+ids[0]+"')")

	args := []string{"reconcile", "--consumer", "billing", "--grace", "0s"}
	clitest.Contains(t, clitest.Must(t, shop.Env(), append(args, "--consumer-database", queue.URL)...), "applied=2")
	args = append(args, "--only", "shop", "--config", clitest.PutFile(t, t.TempDir(), "postrider.yaml", fmt.Sprintf(
		"databases: [{name: shop, url: %q}, {name: queue, url: %q}]\nconsumers: [{name: billing, database: queue, to: {url: %q, options: {inbox: seen}}}]",
		shop.URL, queue.URL, "sql+"+books.URL+"?consumer=ledger")))
	clitest.Contains(t, clitest.Fails(t, nil, args...), "applied=1 in_flight=0 dead=0 missing=1", ids[1])
	clitest.Contains(t, clitest.Fails(t, nil, append(args, "--consumer-database", queue.URL)...), "missing=1")
}
