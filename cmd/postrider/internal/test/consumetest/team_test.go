package consumetest

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// A careful team has a schema of its own and a login for each duty, and rotates each login while
// the application writes. No insert may fail, and every event must arrive, in order for its key.

func TestCarefulTeam_OnPostgres(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	runCarefulTeam(t, postgresAdministrator(t))
}

func TestCarefulTeam_OnMySQL(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	runCarefulTeam(t, mysqlAdministrator(t, testenv.StartMySQL(t, testenv.MySQLConfig{})))
}

func TestCarefulTeam_OnMariaDB(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	runCarefulTeam(t, mysqlAdministrator(t, testenv.StartMariaDB(t, testenv.MySQLConfig{})))
}

const teamConfig = `
databases:
  - url_file: ${URL_FILE}
    schema: shop
    capture: [{table: changes, topic: =changes, key: customer, payload: body}]
brokers:
  - {name: stream, url: "%[1]s"}
  - {name: partner, url: "%[3]s?allow_private=127.0.0.1"}
routes:
  - topic: orders
    branches:
      - {name: partner, broker: partner}
      - name: stream
        broker: stream
        destination: %[2]s.orders
        resolve: "SELECT o.id, r.state FROM outbox o LEFT JOIN orders r ON r.id = o.subject_version WHERE o.id %[4]s"
  - {topic: changes, broker: stream, destination: %[2]s.changes}
  - {topic: notes, broker: partner, max_attempts: 1, on_failure: block}
consumers:
  - {name: billing, from: {url: "%[1]s?stream=%[2]s"}, to: {url: "%[3]s"}}
`

func runCarefulTeam(t *testing.T, admin administrator) {
	got := &arrivals{t: t, counts: map[string]int{}}
	m := &team{t: t, admin: admin, dir: t.TempDir(), logins: map[string]string{}}
	clitest.PutFile(t, m.dir, "postrider.yaml", fmt.Sprintf(teamConfig, testenv.NATS(t).URL(), newInflow(t).stream, newRecordingHandler(t, got.receive).url, admin.asked))
	install := func() {
		m.run("owner", "migrate up")
		m.run("owner", "migrate up --consumer billing")
		m.run("owner", "capture install --as-login")
	}
	duties := []string{"owner", "application", "relay", "consumer", "operator", "monitor"}
	m.appoint("owner")
	m.database("owner").Exec(t, "CREATE TABLE shop.orders (id bigint PRIMARY KEY, state text);\n"+
		"CREATE TABLE shop.changes (id bigint PRIMARY KEY, customer varchar(20), body text)")
	install()
	for _, duty := range duties[1:] {
		m.appoint(duty)
	}

	patient := []string{"POSTRIDER_RELAY__LEASE=15s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=5s"}
	relay := clitest.StartCommand(t, append(m.env("relay"), patient...), "relay")
	consumer := clitest.StartCommand(t, append(m.env("consumer"), patient...), "consume")
	logs := func() string { return relay.Errors.String() + consumer.Errors.String() }
	awaitOrders := func(n int64) {
		t.Helper()
		clitest.Eventually(t, func() bool { return got.firstMissing(n) == "" }, func() string { return got.firstMissing(n) + " is missing\n" + logs() })
	}
	var placed atomic.Int64
	stopWriting := placeOrders(t, m.database("application"), &placed)
	awaitOrders(20)
	wantNoMissingPrivilege(t, logs())

	for _, duty := range duties {
		former := m.logins[duty]
		m.appoint(duty)
		switch duty {
		case "owner":
			install()
		case "application":
			stopWriting()
			stopWriting = placeOrders(t, m.database(duty), &placed)
		}
		admin.drop(former)
		awaitOrders(placed.Load() + 20)
	}
	actOnEvents(m, got)
	stopWriting()
	awaitOrders(placed.Load())
	inspectOutboxes(m)
	m.run("operator", "prune --topic notes --key a --until 0s --yes")
	m.run("consumer", "inbox prune --consumer billing --redelivery 168h")
	m.run("consumer", "rewind --consumer billing --since 1s --yes")
	relay.MustStop(t)
	consumer.MustStop(t)
}

// actOnEvents runs the commands that change events, on a topic beside the load.
func actOnEvents(m *team, got *arrivals) {
	awaitNote := func(body string, times int) {
		clitest.Eventually(m.t, func() bool { return got.count(body) >= times }, func() string { return body + " is missing" })
	}
	m.run("operator", "pause --topic orders --branch partner")
	m.await("operator", "why --topic orders --key 1 --branch partner", "paused")
	m.run("operator", "resume --topic orders --branch partner")

	m.run("application", "write --topic notes --key a --payload refused")
	m.run("application", "write --topic notes --key a --payload following")
	m.await("operator", "events --state held --topic notes --payload", "blocked")
	m.run("operator", "retry --topic notes --key a --yes")
	m.await("operator", "events --state held --topic notes --payload", "blocked")
	m.run("operator", "skip --topic notes --key a --yes")
	awaitNote("following", 1)
	clitest.Contains(m.t, m.run("operator", "dead list"), "notes")
	m.run("operator", "dead discard --topic notes --yes")

	m.run("operator", "pause --topic notes")
	m.run("application", "write --topic notes --key b --payload revived")
	m.run("operator", "cancel --topic notes --key b --yes")
	m.run("operator", "resume --topic notes")
	m.run("operator", "dead retry --topic notes --yes")
	m.await("operator", "events --state delivered --topic notes --payload", "revived")
	m.run("operator", "replay --topic notes --key b --yes")
	awaitNote("revived", 2)
	clitest.Contains(m.t, m.run("operator", "audit"), m.logins["operator"], "skip", "cancel", "replay")
}

// inspectOutboxes runs the commands that check the set-up, each with the login that it is meant for.
func inspectOutboxes(m *team) {
	for duty, flags := range map[string]string{"operator": "", "relay": "", "monitor": "", "consumer": " --consumer billing"} {
		m.await(duty, "status"+flags, "")
	}
	m.database("monitor").Texts(m.t, "SELECT topic FROM shop.outbox_health")
	for duty, flags := range map[string][]string{"relay": nil, "consumer": {"--consumer", "billing"}} {
		var report struct{ Databases []doctor.Checkup }
		clitest.DecodeJSON(m.t, clitest.Program(m.t, m.env(duty), append(flags, "doctor", "--json")...).Out, &report)
		clitest.Contains(m.t, strings.Join(report.Databases[0].Checked, " "), "rights")
		for _, f := range report.Databases[0].Findings {
			// A test's server does not sync its files.
			if f.Severity == "action" && !strings.Contains(f.Problem, "crash") {
				m.t.Errorf("doctor asks the %s for action: %s", duty, f.Problem)
			}
		}
	}
	m.run("operator", "migrate status")
	m.run("operator", "operations list")
	m.run("operator", "reconcile --consumer billing --topic changes --grace 0s --consumer-schema shop --consumer-database @"+filepath.Join(m.dir, "consumer"))
}

func wantNoMissingPrivilege(t *testing.T, log string) {
	t.Helper()
	for _, word := range []string{"denied", "privilege", "grants", "lacks"} {
		if strings.Contains(log, word) {
			t.Fatalf("the log has %q:\n%s", word, log)
		}
	}
}

// arrivals counts the payloads that the partner and the consumer's handler accept.
type arrivals struct {
	t      *testing.T
	mu     sync.Mutex
	counts map[string]int
}

func (a *arrivals) receive(body string) (status int) {
	if body == "refused" {
		return http.StatusUnprocessableEntity
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	var kind string
	var n int
	_, err := fmt.Sscan(body, &kind, &n)
	if err == nil && n > shopKeys && a.counts[fmt.Sprint(kind, " ", n-shopKeys)] == 0 {
		a.t.Errorf("%s has overtaken an event of its key", body)
	}
	a.counts[body]++
	return http.StatusOK
}

func (a *arrivals) count(body string) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.counts[body]
}

// firstMissing returns "" once each of the first n orders has arrived by all three ways.
func (a *arrivals) firstMissing(n int64) string {
	for i := range n {
		for _, kind := range []string{"written", "resolved", "captured"} {
			if body := fmt.Sprint(kind, " ", i+1); a.count(body) == 0 {
				return body
			}
		}
	}
	return ""
}
