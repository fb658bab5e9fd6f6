package cli

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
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
	d := newFileDB(t).migrated(t)
	config := putFile(t, t.TempDir(), "postrider.yaml", fmt.Sprintf(`
brokers: [{url: %q, tls: {ca_file: %q}, options: {event_urls: true, allow_private: 127.0.0.1}}]
routes: [{destination: "{header.endpoint}"}]`, server.URL(), server.CAFile()))
	write := func(path string) {
		must(t, d.env(), "write", "--topic", "hooks", "--payload", "{}", "--header", "endpoint="+server.URL()+path, "--header", "docs=https://docs.example/")
	}
	write("/left-hidden")
	r := startRelay(t, append(d.env(), "POSTRIDER_CONFIG="+config, "POSTRIDER_RELAY__LEASE=6s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=3s"))
	r.waitFor(t, "destination paused")
	names := regexp.MustCompile(`destination=(?:default/)?(\S+)`).FindAllStringSubmatch(r.errors.String(), -1)
	name := names[0][1]
	if last := names[len(names)-1][1]; last != name {
		t.Errorf("the log has the names %s and %s", name, last)
	}

	// The pause of a host also holds a URL that it had no event for.
	contains(t, must(t, d.env(), "pause", "--destination", "127.0.0.1"), "is paused", "1 waiting event")
	write("/stays-hidden")
	status := must(t, d.env(), "status")
	contains(t, status, fmt.Sprintf("%q (%s)", "default/"+name, server.Addr()), "postrider cancel --destination default/"+name)
	listed, why := must(t, d.env(), "events"), must(t, d.env(), "why", "1")
	contains(t, listed, name+" ("+server.Addr()+")")
	contains(t, why, "resume --destination default/"+name, "resume --destination 127.0.0.1")
	for _, wrong := range []string{"hidden", "resumes automatically", "cancel --topic"} {
		if strings.Contains(status+listed+why+r.errors.String(), wrong) {
			t.Errorf("%q in\n%s%s%s%s", wrong, status, listed, why, r.errors)
		}
	}
	contains(t, must(t, d.env(), "cancel", "--destination", name, "--yes"), "total=1 done=1")
	contains(t, must(t, d.env(), "pause", "--topic", "other"), "is paused") // confirmed after a read that had the second event
	for _, got := range server.Kept() {
		if got.Method == http.MethodPost {
			t.Errorf("%s was sent while its host was paused", got.URI)
		}
	}
	contains(t, exits(t, exitFine, d.env(), "resume", "--destination", "127.0.0.1").shown(), "is resumed", "other pauses still hold", "default/"+name)
	contains(t, must(t, d.env(), "resume", "--destination", name), "is resumed")
	if paused := d.texts(t, "SELECT name FROM outbox_control WHERE kind = 'destination'"); len(paused) > 0 {
		t.Errorf("still paused: %q", paused)
	}
}

// The routes are those of the libraries' forwarders.
func TestDestination_APauseHoldsAllQueuesOfAForwarder(t *testing.T) {
	t.Parallel()
	server := testenv.StartWebhook(t, testenv.WebhookConfig{})
	d := newFileDB(t).migrated(t)
	config := putFile(t, t.TempDir(), "postrider.yaml", fmt.Sprintf(`
brokers: [{url: %q, options: {allow_private: 127.0.0.1}}]
routes:
  - {topic: celery, destination: "{topic};queue={header.queue}", headers: {queue: "-"}}
  - {topic: bullmq, destination: "{topic}#{header.queue}", headers: {queue: "-"}}
  - {topic: "*"}`, server.URL()+"/{destination}"))
	configured := append(d.env(), "POSTRIDER_CONFIG="+config, "POSTRIDER_RELAY__LEASE=6s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=3s")
	write := func(topic string, flags ...string) {
		must(t, d.env(), append([]string{"write", "--topic", topic, "--payload", "{}"}, flags...)...)
	}
	pending := func() string { return strings.Join(d.texts(t, "SELECT topic FROM outbox ORDER BY id"), " ") }

	// One pause is stored before the relay starts, and one is confirmed before its queues have a job.
	must(t, d.env(), "pause", "--destination", "celery")
	write("celery", "--header", "queue=mail")
	write("celery")
	startRelay(t, configured).waitFor(t, "relay started")
	write("orders")
	testutil.Eventually(t, "the delivery of the other topic", func() bool { return !strings.Contains(pending(), "orders") })
	if r := exits(t, exitFine, d.env(), "pause", "--destination", "default/bullmq"); r.errors != "" {
		t.Errorf("the pause warns: %s", r.errors)
	}
	write("bullmq", "--header", "queue=mail")
	write("bullmq", "--header", "queue=bulk")
	write("orders")
	testutil.Eventually(t, "the delivery of the other topic", func() bool { return !strings.Contains(pending(), "orders") })
	for _, env := range [][]string{d.env(), configured} {
		contains(t, must(t, env, "why", "1"), "resume --destination celery")
		contains(t, must(t, env, "why", "5"), "resume --destination default/bullmq")
	}
	contains(t, must(t, configured, "pause", "--destination", "celery"), "2 waiting events")
	if got, want := pending(), "celery celery bullmq bullmq"; got != want {
		t.Fatalf("pending: %q, want %q", got, want)
	}

	contains(t, must(t, d.env(), "resume", "--destination", "celery"), "is resumed")
	contains(t, must(t, configured, "resume", "--destination", "default/bullmq"), "is resumed")
	testutil.Eventually(t, "the delivery of all queues", func() bool { return pending() == "" })
}

func TestPause_RefusesAURLWithoutItsScheme(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	r := program(t, d.env(), "pause", "--destination", "acme.example/hooks/hidden", "--json")
	contains(t, r.shown(), "needs its scheme")
	if stored := d.texts(t, "SELECT name FROM outbox_control"); len(stored) > 0 || strings.Contains(r.out+r.errors, "hidden") {
		t.Errorf("stored %q, and printed %s%s", stored, r.out, r.errors)
	}
}

func TestStatus_SuggestsNoCancellationOfOtherDestinations(t *testing.T) {
	t.Parallel()
	several := inspect.Concern{Kind: "down", Broker: "b", State: "pending", Topic: "hooks", Shared: true}
	one := several
	one.Destination = "b/0123456789ab"
	for concern, want := range map[inspect.Concern][]string{several: nil, one: {"cancel --destination b/0123456789ab"}} {
		steps := strings.Join(nextSteps(concern, operate.Event{}), "\n")
		if got := regexp.MustCompile(`cancel .*`).FindAllString(steps, -1); !slices.Equal(got, want) {
			t.Errorf("%+v: %q, want %q", concern, got, want)
		}
	}
}

func TestConsume_RefusesSecretURL(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	contains(t, exits(t, 2, d.env(), "consume", "--name", "c", "--from", "nats://"+closedPort(t), "--to", "http://"+closedPort(t)+"/?secret_url=http://localhost/").shown(),
		"secret_url is for a relay")
}
