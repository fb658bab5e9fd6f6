package consumetest

import (
	"fmt"
	"math"
	"net/http"
	"net/url"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// dashboard runs the shipped panels' queries on a real Prometheus.
type dashboard struct {
	t       *testing.T
	address string
	Panels  []struct {
		Title   string
		Targets []struct{ Expr, LegendFormat string }
	}
}

// startDashboard scrapes the jobs "shop" and "billing".
func startDashboard(t *testing.T, relays []string, consumer string) *dashboard {
	t.Helper()
	d, dir := &dashboard{t: t, address: testenv.UnusedAddr(t)}, t.TempDir()
	clitest.DecodeJSON(t, clitest.Shipped(t, "deploy/grafana/postrider.json"), d)
	clitest.PutFile(t, dir, "alerts.yaml", clitest.Shipped(t, "deploy/prometheus/alerts.yaml"))
	file := clitest.PutFile(t, dir, "prometheus.yaml", fmt.Sprintf(`
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [alerts.yaml]
scrape_configs:
  - {job_name: shop, static_configs: [{targets: ["%s"]}]}
  - {job_name: billing, static_configs: [{targets: [%q]}]}
`, strings.Join(relays, `", "`), consumer))
	var log testutil.Buffer
	server := exec.CommandContext(t.Context(), testenv.Cached(t, "tools/prometheus-server/bin/prometheus"),
		"--config.file", file, "--storage.tsdb.path", t.TempDir(), "--web.listen-address", d.address)
	server.Stderr = &log
	testutil.Must(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() }) // it ends with the test's context
	clitest.Eventually(t, func() bool { return strings.Contains(log.String(), "Server is ready") }, log.String)
	return d
}

// sum adds up the results of a query. It is NaN if there are none.
func (d *dashboard) sum(job, query string) float64 {
	d.t.Helper()
	query = strings.NewReplacer("$job", job, "$database", ".*", "$__rate_interval", "2m").Replace(query)
	status, text := clitest.Get(d.t, "http://"+d.address+"/api/v1/query?query="+url.QueryEscape("scalar(sum("+query+"))"))
	if status != http.StatusOK {
		d.t.Fatalf("%s: %s", query, text)
	}
	var answer struct{ Data struct{ Result [2]any } }
	clitest.DecodeJSON(d.t, text, &answer)
	value, err := strconv.ParseFloat(fmt.Sprint(answer.Data.Result[1]), 64)
	testutil.Must(d.t, err)
	return value
}

// await waits until a query's sum is within a tenth of want.
func (d *dashboard) await(job, query string, want float64) {
	d.t.Helper()
	clitest.Eventually(d.t, func() bool { return math.Abs(d.sum(job, query)-want) <= want/10 },
		func() string { return fmt.Sprintf("%s is %v for %s, want %v", query, d.sum(job, query), job, want) })
}

// shows is await for a line of a panel, which the start of the title and the end of the legend select.
func (d *dashboard) shows(job, title, legend string, want float64) {
	d.t.Helper()
	for _, panel := range d.Panels {
		for _, target := range panel.Targets {
			if strings.HasPrefix(panel.Title, title) && strings.HasSuffix(target.LegendFormat, legend) {
				d.await(job, target.Expr, want)
				return
			}
		}
	}
	d.t.Fatalf("no panel %q with the line %q", title, legend)
}

func TestDashboard_ShowsAnOutageARestartAndTheRecovery(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const backlog = 300
	var status atomic.Int64
	status.Store(http.StatusServiceUnavailable)
	receiver := newRecordingHandler(t, func(string) int { return int(status.Load()) })
	db, in := clitest.NewPG(t).Migrated(t), newInflow(t)
	source := testenv.Proxy(t, testenv.NATS(t).Addr())
	consumer := startConsumer(t, db.Env(), "billing", source.URL(t, in.url), newRecordingHandler(t, acceptAll).url)
	addresses := []string{testenv.UnusedAddr(t), testenv.UnusedAddr(t), testenv.UnusedAddr(t)}
	startRelay := func(n int) clitest.Running {
		return clitest.StartRelay(t, slices.Concat(db.Env(), []string{
			"POSTRIDER_BROKER=" + receiver.url + "?allow_private=127.0.0.1", "POSTRIDER_ADMIN__LISTEN=" + addresses[n],
		}))
	}
	first, second := startRelay(0), startRelay(1)
	d := startDashboard(t, addresses, clitest.AdminAddress(t, consumer))
	d.shows("shop", "Processes", "scraped", 2)
	d.shows("shop", "Backlog", "all topics", 0)
	d.shows("billing", "Outages", "", 0)

	source.Refuse()
	db.Exec(t, fmt.Sprintf("INSERT INTO outbox (topic, key, payload) SELECT 'orders', n, '1' FROM generate_series(1, %d) n", backlog))
	d.shows("shop", "Backlog", "all topics", backlog)
	d.shows("shop", "Delivered", "all topics", 0)
	d.shows("billing", "Consumers: source", "source", 0)
	d.shows("billing", "Outages", "", 1)
	d.await("", `ALERTS{alertname="ConsumerSourceDown", consumer="consume:billing"}`, 1)
	clitest.Eventually(t, func() bool { // the consumer's next heartbeat reports the outage
		r := clitest.Program(t, db.Env(), "status", "--consumer", "consume:billing")
		return r.Code == clitest.ExitFailed && strings.Contains(r.Out, "takes no messages from its source") && strings.Contains(r.Out, "pending")
	}, consumer.Errors.String)

	// One relay comes back under its address, and one as a new instance.
	first.MustStop(t)
	second.MustStop(t)
	status.Store(http.StatusOK)
	source.Resume()
	startRelay(2)
	startRelay(1)
	d.shows("shop", "Delivered", "all topics", backlog/120.0)
	d.shows("shop", "Backlog", "all topics", 0)
	d.shows("shop", "Age of the oldest", "all topics", 0)
	d.shows("shop", "Outages", "", 0)
	d.shows("billing", "Consumers: source", "source", 1)
	d.await("", `absent(ALERTS{alertname="ConsumerSourceDown"})`, 1)
	for _, panel := range d.Panels {
		for _, target := range panel.Targets {
			d.sum("shop|billing", target.Expr) // fails for a query that Prometheus refuses
		}
	}
}
