package operatortest

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// The tests of this file check that the page says only what is true now. Their stage is in page_test.go.

func TestPage_AnAlarmHasEvidenceAndEveryViewShowsIt(t *testing.T) {
	s := newPageStage(t, clitest.NewPG)
	s.configure(s.db.URL, fmt.Sprintf(`
brokers:
  - {name: hooks, url: "http://%s/in", options: {allow_private: 127.0.0.1}}
  - {name: other, url: %q, options: {allow_private: 127.0.0.1}}
routes: [{topic: "orders*", broker: hooks}, {topic: idle, broker: hooks}, {topic: bulk, broker: other}]`, testenv.UnusedAddr(t), refusingReceiver(t)))
	clitest.Must(t, s.env, "pause", "--topic", "bulk")
	s.exec("INSERT INTO outbox (topic, queued_at) SELECT 'bulk', now() - interval '1 hour' FROM generate_series(1, 10001)")
	s.write("orders", "o-17", "placed")
	s.write("orders.eu", "o-18", "placed")
	s.write("stock", "", "counted", "counted")
	page := testenv.UnusedAddr(t)
	s.relay(page)
	s.play("alarms routeStates", map[string]func(){
		"cancel the events without a route": func() {
			clitest.Must(t, s.env, "cancel", "--topic", "stock")
			if out := clitest.Must(t, s.env, "status"); strings.Contains(out, "No route matches") || !strings.Contains(out, "down for at least") {
				t.Errorf("status differs from the page:\n%s", out)
			}
			clitest.Answers(t, "http://"+page+"/metrics", `outbox_topics_without_route{database="shop"} 0`)
		},
	}, "ORIGIN=http://"+page)
}

func TestPage_ARelayThatCannotDoItsJobLeavesATrace(t *testing.T) {
	tier.Full(t)
	s := newPageStage(t, clitest.NewPG)
	broker := testenv.StartNATS(t, testenv.NATSConfig{User: "app", Password: "right"})
	s.configure(s.db.URL, "brokers: [{options: {create_stream: true}}]")
	password := func(text string) string { return "POSTRIDER_BROKERS__0__URL=nats://app:" + text + "@" + broker.Addr() }
	first, second := testenv.UnusedAddr(t), testenv.UnusedAddr(t)
	s.relay(first, password("right"))
	clitest.Answers(t, "http://"+first+"/metrics", `outbox_lanes{database="shop"} 256`)
	end := s.relay(second, password("wrong"))
	s.play("spareRelay lostRelay", map[string]func(){
		"replace the second relay": func() {
			end(syscall.SIGTERM)
			end = s.relay(second, password("right"))
			s.awaitRows(2, "outbox_relay WHERE report LIKE '%fleet%'")
		},
		"kill the second relay": func() { end(syscall.SIGKILL) },
	}, "ORIGIN=http://"+first, "SECOND=http://"+second)
}

func TestPage_SummariesAndActionsSayWhatIsSo(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	webhook := func(t *testing.T) string { return refusingReceiver(t) + "?allow_private=127.0.0.1" }
	for name, c := range map[string]struct {
		db     func(*testing.T) clitest.Database
		broker func(*testing.T) string
	}{
		"sqlite":  {clitest.NewFileDB, webhook},
		"mongodb": {func(t *testing.T) clitest.Database { return clitest.Database{URL: testenv.MongoDB(t).Database(t)} }, webhook},
		"mysql-kafka": {
			func(t *testing.T) clitest.Database { return clitest.Database{URL: testenv.MySQL(t).Database(t)} },
			func(t *testing.T) string { return testenv.Kafka(t).URL() + "?create_topic=true" },
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newPoollessStage(t, c.db)
			s.configure(s.db.URL, fmt.Sprintf("brokers: [{url: %q}]", c.broker(t)))
			clitest.Must(t, s.env, "pause", "--topic", "orders")
			for _, typ := range []string{"placed", "paid", "sent"} {
				clitest.Must(t, s.env, "write", "--topic", "orders", "--key", "o-17", "--type", typ, "--payload", "{}")
			}
			page := testenv.UnusedAddr(t)
			s.relay(page)
			api := "http://" + page + "/api/"
			s.play("summary idleActions", map[string]func(){
				"resume, and wait for the events": func() {
					clitest.Must(t, s.env, "resume", "--topic", "orders")
					clitest.Answers(t, api+"counts?database=shop", `"delivered":{"events":3}`)
				},
				"wait for the operation": func() {
					clitest.Answers(t, api+"operation?database=shop&operation=1", `"state":"finished"`)
				},
			}, "ORIGIN=http://"+page)
		})
	}
}
