//go:build unix

package consumetest

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/reconcile"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// chain is a writer, a relay, a broker, two consumers with a database of their own, and a SQL
// function on another server, which has a standby.
type chain struct {
	shop, queue clitest.Database
	billing     clitest.Database // on the server that its name leads to
	name        *testenv.FaultProxy
	topic       string
	relayFile   string
	consumeFile string
	wholeFile   string // for reconcile

	written int
	running []clitest.Reloadable
}

// Each rewind and each switchover repeats all earlier events before a new one passes, so the steps are small.
const chainKeys, chainStep = 7, 98

func newChain(t *testing.T, s logSource) *chain {
	primary := testenv.StartPostgres(t, testenv.PGConfig{})
	c := &chain{
		shop: clitest.NewPG(t).Migrated(t), queue: clitest.NewPG(t),
		billing: clitest.Database{URL: primary.Admin(), PG: primary}.Migrated(t), name: testenv.Proxy(t, primary.Addr()),
	}
	clitest.Must(t, c.queue.Env(), "migrate", "up", "--consumer", "billing")
	c.billing.Exec(t, `CREATE TABLE applied (place serial, n int);
CREATE FUNCTION apply_event(topic text, key text, type text, payload bytea, headers jsonb, identity text) RETURNS void
LANGUAGE sql AS $$ INSERT INTO public.applied (n) VALUES (convert_from(payload, 'UTF8')::int) $$`)
	broker, topic := s.destination(t)
	const settings = "relay: {lease: 4s, publish_timeout: 2s}\n"
	brokers := fmt.Sprintf("brokers: [{url: %q}]\n", broker)
	consumers := fmt.Sprintf("consumers: [{name: billing, database: queue, timeout: 2s, max_backlog: 50, from: {url: %q}, to: {url: %q}}]\n",
		s.url, "sql+"+c.name.URL(t, c.billing.URL))
	shop, queue := clitest.YAMLEntry("shop", c.shop.URL), clitest.YAMLEntry("queue", c.queue.URL)
	dir := t.TempDir()
	c.topic = topic
	c.relayFile = clitest.PutFile(t, dir, "relay.yaml", settings+brokers+"databases:\n"+shop)
	c.consumeFile = clitest.PutFile(t, dir, "consume.yaml", settings+consumers+"databases:\n"+queue)
	c.wholeFile = clitest.PutFile(t, dir, "whole.yaml", settings+brokers+consumers+"databases:\n"+shop+queue)
	return c
}

func (c *chain) write(t *testing.T) {
	c.shop.Exec(t, fmt.Sprintf("INSERT INTO outbox (topic, key, payload) SELECT '%s', n %% %d, n::text::bytea AS body FROM generate_series(%d, %d) n ORDER BY n",
		c.topic, chainKeys, c.written, c.written+chainStep-1))
	c.written += chainStep
}

func (c *chain) start(t *testing.T) {
	c.running = []clitest.Reloadable{
		clitest.StartReloading(t, c.relayFile, "relay"), clitest.StartReloading(t, c.consumeFile, "consume"), clitest.StartReloading(t, c.consumeFile, "consume"),
	}
	for _, p := range c.running { // a signal before that would find no handler
		p.WaitFor(t, " started")
	}
}

func (c *chain) stop(t *testing.T, s syscall.Signal) {
	for _, p := range c.running {
		p.Signal(t, s)
	}
	for _, p := range c.running {
		if s == syscall.SIGTERM {
			p.WaitFor(t, "stopping")
		}
		if code := p.Stop(); s == syscall.SIGTERM && code != clitest.ExitFine {
			t.Fatalf("exit code %d after SIGTERM\n%s", code, p.Errors)
		}
	}
	for _, d := range []clitest.Database{c.queue, c.billing} {
		testutil.Eventually(t, "the transactions have ended", func() bool {
			return len(d.Texts(t, "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND backend_xid IS NOT NULL")) == 0
		})
	}
}

func (c *chain) applied(t *testing.T) []string {
	return c.billing.Texts(t, "SELECT n FROM applied ORDER BY place")
}

// await returns when all but some of the written events are applied.
func (c *chain) await(t *testing.T, but int) {
	clitest.Eventually(t, func() bool { return len(c.applied(t)) >= c.written-but }, func() string {
		return fmt.Sprintln(len(c.applied(t)), "of", c.written, "applied", c.running[0].Errors, c.running[1].Errors, c.running[2].Errors)
	})
}

// interrupt stops all processes while new events flow.
func (c *chain) interrupt(t *testing.T, s syscall.Signal) {
	c.write(t)
	c.await(t, chainStep/2)
	c.stop(t, s)
}

func (c *chain) eachAppliedTable(t *testing.T, format string) {
	script := "BEGIN;"
	for table := range strings.FieldsSeq("applied inbox inbox_version") {
		script += fmt.Sprintf(format, table)
	}
	c.billing.Exec(t, script+"COMMIT")
}

// restore takes the function's database back, so that only a rewind brings the lost events again.
func (c *chain) restore(t *testing.T, s syscall.Signal) {
	c.eachAppliedTable(t, "CREATE TABLE copy_%[1]s AS TABLE %[1]s;")
	c.start(t)
	c.interrupt(t, s)
	c.eachAppliedTable(t, "DELETE FROM %[1]s; INSERT INTO %[1]s OVERRIDING SYSTEM VALUE TABLE copy_%[1]s; DROP TABLE copy_%[1]s;")
	report, code := c.reconcile(t)
	if have := int64(len(c.applied(t))); code != clitest.ExitFailed || report.Applied != have {
		t.Fatalf("after a restore to %d events, reconcile exits with %d and counts %+v", have, code, report.Counts)
	}
	clitest.Must(t, nil, "rewind", "--config", c.consumeFile, "--consumer", "billing", "--since", "1h", "--yes")
}

// switchOver moves the name while no process runs, after the old primary has accepted events that
// the new one lacks.
func (c *chain) switchOver(t *testing.T, s syscall.Signal) {
	next := c.billing.PG.Standby(t)
	next.Promote(t)
	c.start(t)
	c.interrupt(t, s)
	c.name.Redirect(next.Addr())
	c.billing = clitest.Database{URL: next.Admin(), PG: next}
}

func (c *chain) reconcile(t *testing.T) (reconcile.Report, int) {
	var got reconcileOutput
	r := clitest.Program(t, nil, "reconcile", "--config", c.wholeFile, "--only", "shop", "--consumer", "billing", "--since", "1h", "--grace", "0s", "--json")
	if r.Out == "" {
		t.Fatal(r.Shown())
	}
	clitest.DecodeJSON(t, r.Out, &got)
	return got.Report, r.Code
}

func TestChain_AppliesEachEventOnceThroughStopsRewindsAndSwitchovers(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachLog(t, "", "jetstream kafka", func(t *testing.T, s logSource) {
		c := newChain(t, s)
		for range tier.Scale(1, 5) {
			for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
				c.start(t)
				c.interrupt(t, signal)
				c.restore(t, signal)
				c.switchOver(t, signal)
			}
		}
		c.start(t)
		c.write(t)
		c.await(t, 0)
		var seen [chainKeys]int
		for _, text := range c.applied(t) {
			n, err := strconv.Atoi(text)
			if err != nil || n/chainKeys != seen[n%chainKeys] {
				t.Fatalf("event %s was applied after %d others of its key", text, seen[n%chainKeys])
			}
			seen[n%chainKeys]++
		}
		var report reconcile.Report
		var code int
		clitest.Eventually(t, func() bool { // the relay may not have settled its last batch
			report, code = c.reconcile(t)
			return code == clitest.ExitFine && report.Counts == reconcile.Counts{Checked: int64(c.written), Applied: int64(c.written)}
		}, func() string {
			return fmt.Sprintf("reconcile exits with %d for %d events: %+v", code, c.written, report)
		})
	})
}
