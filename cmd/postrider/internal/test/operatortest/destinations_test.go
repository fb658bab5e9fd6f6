package operatortest

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// The commands have only the database's URL, so they learn the routes from the relay.
func TestDestination_OneCustomerIsNamedPausedAndCancelled(t *testing.T) {
	t.Parallel()
	server := testenv.StartWebhook(t, testenv.WebhookConfig{TLS: true, Answer: func(_ http.ResponseWriter, r testenv.WebhookRequest) int {
		if r.URI == "/left-hidden" {
			return http.StatusGone
		}
		return http.StatusNoContent
	}})
	d := clitest.NewFileDB(t).Migrated(t)
	config := clitest.PutFile(t, t.TempDir(), "postrider.yaml", fmt.Sprintf(`
brokers: [{url: %q, tls: {ca_file: %q}, options: {event_urls: true, allow_private: 127.0.0.1}}]
routes: [{destination: "{header.endpoint}"}]`, server.URL(), server.CAFile()))
	write := func(path string) {
		clitest.Must(t, d.Env(), "write", "--topic", "hooks", "--payload", "{}", "--header", "endpoint="+server.URL()+path, "--header", "docs=https://docs.example/")
	}
	write("/left-hidden")
	r := clitest.StartRelay(t, append(d.Env(), "POSTRIDER_CONFIG="+config, "POSTRIDER_RELAY__LEASE=6s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=3s"))
	r.WaitFor(t, "destination paused")
	names := regexp.MustCompile(`destination=(?:default/)?(\S+)`).FindAllStringSubmatch(r.Errors.String(), -1)
	name := names[0][1]
	if last := names[len(names)-1][1]; last != name {
		t.Errorf("the log has the names %s and %s", name, last)
	}

	// The pause of a host also holds a URL that it had no event for.
	clitest.Contains(t, clitest.Must(t, d.Env(), "pause", "--destination", "127.0.0.1"), "is paused", "1 waiting event")
	write("/stays-hidden")
	status := clitest.Must(t, d.Env(), "status")
	clitest.Contains(t, status, fmt.Sprintf("%q (%s)", "default/"+name, server.Addr()), "postrider cancel --destination default/"+name)
	listed, why := clitest.Must(t, d.Env(), "events"), clitest.Must(t, d.Env(), "why", "1")
	clitest.Contains(t, listed, name+" ("+server.Addr()+")")
	clitest.Contains(t, why, "resume --destination default/"+name, "resume --destination 127.0.0.1")
	for _, wrong := range []string{"hidden", "resumes automatically", "cancel --topic"} {
		if strings.Contains(status+listed+why+r.Errors.String(), wrong) {
			t.Errorf("%q in\n%s%s%s%s", wrong, status, listed, why, r.Errors)
		}
	}
	clitest.Contains(t, clitest.Must(t, d.Env(), "cancel", "--destination", name, "--yes"), "total=1 done=1")
	clitest.Contains(t, clitest.Must(t, d.Env(), "pause", "--topic", "other"), "is paused") // confirmed after a read that had the second event
	for _, got := range server.Kept() {
		if got.Method == http.MethodPost {
			t.Errorf("%s was sent while its host was paused", got.URI)
		}
	}
	clitest.Contains(t, clitest.Exits(t, clitest.ExitFine, d.Env(), "resume", "--destination", "127.0.0.1").Shown(), "is resumed", "other pauses still hold", "default/"+name)
	clitest.Contains(t, clitest.Must(t, d.Env(), "resume", "--destination", name), "is resumed")
	if paused := d.Texts(t, "SELECT name FROM outbox_control WHERE kind = 'destination'"); len(paused) > 0 {
		t.Errorf("still paused: %q", paused)
	}
}

// The routes are those of the libraries' forwarders.
func TestDestination_APauseHoldsAllQueuesOfAForwarder(t *testing.T) {
	t.Parallel()
	server := testenv.StartWebhook(t, testenv.WebhookConfig{})
	d := clitest.NewFileDB(t).Migrated(t)
	config := clitest.PutFile(t, t.TempDir(), "postrider.yaml", fmt.Sprintf(`
brokers: [{url: %q, options: {allow_private: 127.0.0.1}}]
routes:
  - {topic: celery, destination: "{topic};queue={header.queue}", headers: {queue: "-"}}
  - {topic: bullmq, destination: "{topic}#{header.queue}", headers: {queue: "-"}}
  - {topic: "*"}`, server.URL()+"/{destination}"))
	configured := append(d.Env(), "POSTRIDER_CONFIG="+config, "POSTRIDER_RELAY__LEASE=6s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=3s")
	write := func(topic string, flags ...string) {
		clitest.Must(t, d.Env(), append([]string{"write", "--topic", topic, "--payload", "{}"}, flags...)...)
	}
	pending := func() string { return strings.Join(d.Texts(t, "SELECT topic FROM outbox ORDER BY id"), " ") }

	// One pause is stored before the relay starts, and one is confirmed before its queues have a job.
	clitest.Must(t, d.Env(), "pause", "--destination", "celery")
	write("celery", "--header", "queue=mail")
	write("celery")
	clitest.StartRelay(t, configured).WaitFor(t, "relay started")
	write("orders")
	testutil.Eventually(t, "the delivery of the other topic", func() bool { return !strings.Contains(pending(), "orders") })
	if r := clitest.Exits(t, clitest.ExitFine, d.Env(), "pause", "--destination", "default/bullmq"); r.Errors != "" {
		t.Errorf("the pause warns: %s", r.Errors)
	}
	write("bullmq", "--header", "queue=mail")
	write("bullmq", "--header", "queue=bulk")
	write("orders")
	testutil.Eventually(t, "the delivery of the other topic", func() bool { return !strings.Contains(pending(), "orders") })
	for _, env := range [][]string{d.Env(), configured} {
		clitest.Contains(t, clitest.Must(t, env, "why", "1"), "resume --destination celery")
		clitest.Contains(t, clitest.Must(t, env, "why", "5"), "resume --destination default/bullmq")
	}
	clitest.Contains(t, clitest.Must(t, configured, "pause", "--destination", "celery"), "2 waiting events")
	if got, want := pending(), "celery celery bullmq bullmq"; got != want {
		t.Fatalf("pending: %q, want %q", got, want)
	}

	clitest.Contains(t, clitest.Must(t, d.Env(), "resume", "--destination", "celery"), "is resumed")
	clitest.Contains(t, clitest.Must(t, configured, "resume", "--destination", "default/bullmq"), "is resumed")
	testutil.Eventually(t, "the delivery of all queues", func() bool { return pending() == "" })
}

func TestPause_RefusesAURLWithoutItsScheme(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	r := clitest.Program(t, d.Env(), "pause", "--destination", "acme.example/hooks/hidden", "--json")
	clitest.Contains(t, r.Shown(), "needs its scheme")
	if stored := d.Texts(t, "SELECT name FROM outbox_control"); len(stored) > 0 || strings.Contains(r.Out+r.Errors, "hidden") {
		t.Errorf("stored %q, and printed %s%s", stored, r.Out, r.Errors)
	}
}

func TestConsume_RefusesSecretURL(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	clitest.Contains(t, clitest.Exits(t, 2, d.Env(), "consume", "--name", "c", "--from", "nats://"+clitest.ClosedPort(t), "--to", "http://"+clitest.ClosedPort(t)+"/?secret_url=http://localhost/").Shown(),
		"secret_url is for a relay")
}
