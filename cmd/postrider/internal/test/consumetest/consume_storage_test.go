package consumetest

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/consumer/memory"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/wire"
)

// intakeRun stores the messages of a queue, which carries bytes that real brokers refuse.
type intakeRun struct {
	*consume.Reader
	queue *memory.Queue
}

func startIntake(t *testing.T, d clitest.Database) intakeRun {
	t.Helper()
	plugin, err := plugins.DatabaseOf(d.URL)
	testutil.Must(t, err)
	table, err := plugin.OpenIntake(config.Database{URL: d.URL}, plugins.OpenOptions{})
	testutil.Must(t, err)
	queue := memory.New(0)
	c := consume.New(consume.Config{
		Name: "billing", Source: queue.Open(), Table: table, MaxBacklog: 1000, MaxPayload: 1 << 20, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	done := make(chan error)
	go func() { done <- c.Run(t.Context()) }()
	t.Cleanup(func() {
		testutil.Must(t, <-done)
		testutil.Must(t, table.Close())
	})
	return intakeRun{c, queue}
}

func (r intakeRun) send(id, payload, header, value string) {
	headers := map[string]string{"ce-specversion": "1.0", "ce-id": id, "ce-source": "urn:shop", "ce-type": "placed", "ce-subject": "k"}
	headers[header] = value
	r.queue.Send(strings.Repeat("topic", 100), wire.Message{Headers: headers, Payload: []byte(payload)})
}

func (r intakeRun) drain(t *testing.T) {
	t.Helper()
	testutil.Eventually(t, "all messages are acknowledged", func() bool { return r.queue.Len() == 0 })
}

func TestConsume_UnfitMessagesBecomeDeadLettersWithTheirBytes(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		r := startIntake(t, d.Migrated(t))
		cases := []struct{ cause, header, value string }{
			{"not a CloudEvent", "ce-specversion", "0.3"},
			{"the key has 1025 bytes", "ce-subject", strings.Repeat("k", 1025)},
			{"the key contains NUL", "ce-subject", "a\x00"},
			{"the id is not UTF-8", "ce-id", "\xff"},
			{"the id has 2000 bytes", "ce-id", strings.Repeat("i", 2000)},
			{"the type has 5000 bytes", "ce-type", strings.Repeat("t", 5000)},
			{"the source is not UTF-8", "ce-source", "\xfe%"},
			{"the id with its source has", "ce-source", strings.Repeat("s", 1024)},
			{"the headers have", "note", strings.Repeat("h", 200_000)},
		}
		for _, c := range slices.Concat(cases, cases) {
			r.send("same", "\x00\xff"+c.cause, c.header, c.value)
		}
		huge := strings.Repeat("\x00'", 1<<20)
		if d.MySQL != nil { // escaped, it exceeds max_allowed_packet
			huge = strings.Repeat(huge, 5)
		}
		r.send("huge", huge, "note", "v")
		r.send("same", "fine", "note", "v")
		r.drain(t)
		for _, c := range cases {
			got := d.Texts(t, "SELECT payload FROM outbox_dead WHERE cause LIKE '%"+c.cause+"%'")
			if len(got) != 1 || !strings.HasSuffix(got[0], "\x00\xff"+c.cause) {
				t.Errorf("%s: dead letters %.100q", c.cause, got)
			}
		}
		clitest.Contains(t, strings.Join(d.Texts(t, "SELECT headers FROM outbox_dead"), ""), "%FE%25", "a%00")
		if got := d.Texts(t, "SELECT payload FROM outbox_dead WHERE cause LIKE 'the payload has%' ORDER BY id"); strings.Join(got, "") != huge {
			t.Errorf("%d dead letters do not add up to the large payload", len(got))
		}
		if got := d.Texts(t, "SELECT payload FROM outbox"); !slices.Equal(got, []string{"fine"}) {
			t.Errorf("pending: %.100q", got)
		}
	})
}

func TestConsume_OnlyARefusedValueIsTheEventsFault(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	d := clitest.Database{URL: pg.Database(t, testenv.Encoding("LATIN1")), PG: pg}.Migrated(t)
	r := startIntake(t, d)
	r.send("🌍", "refused", "note", "v")
	r.drain(t)
	d.Exec(t, "ALTER TABLE outbox RENAME TO away")
	r.send("later", "waits", "note", "v")
	testutil.Eventually(t, "the insert has failed", func() bool { return r.Status().Hindered > 0 })
	d.Exec(t, "ALTER TABLE away RENAME TO outbox")
	r.drain(t)
	if got := append(d.Texts(t, "SELECT payload FROM outbox_dead"), d.Texts(t, "SELECT payload FROM outbox")[0]); !slices.Equal(got, []string{"refused", "waits"}) {
		t.Errorf("dead and pending: %q", got)
	}
}

func TestConsume_RivalsStoreEachEventOnceAndInOrder(t *testing.T) {
	t.Parallel()
	clitest.EachServerWith(t, "postgres mariadb", func(t *testing.T, d clitest.Database) {
		const keys, events = 50, 400
		rivals := []intakeRun{startIntake(t, d.Migrated(t)), startIntake(t, d)}
		for i := range events {
			for _, r := range rivals {
				r.send(fmt.Sprint("e", i), fmt.Sprint(i%keys, " ", i/keys), "ce-subject", fmt.Sprint("k", i%keys))
			}
		}
		for _, r := range rivals {
			r.drain(t)
		}
		stored, next := d.Texts(t, "SELECT payload FROM outbox ORDER BY id"), map[string]int{}
		for _, payload := range stored {
			key, position, _ := strings.Cut(payload, " ")
			if position != fmt.Sprint(next[key]) {
				t.Fatalf("key %s has event %s, want %d", key, position, next[key])
			}
			next[key]++
		}
		if applied := rivals[0].Status().Applied + rivals[1].Status().Applied; len(stored) != events || applied != events {
			t.Errorf("%d events are stored and %d counted, want %d", len(stored), applied, events)
		}
	})
}

func TestConsume_AFailedCommitMakesNoDeadLetter(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t).Migrated(t)
	d.Exec(t, `CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'not now'; END $$;
CREATE CONSTRAINT TRIGGER fail AFTER INSERT ON outbox INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fail()`)
	r := startIntake(t, d)
	r.send("1", "waits", "note", "v")
	testutil.Eventually(t, "commits have failed", func() bool { return r.Status().Hindered > 2 })
	d.Exec(t, "DROP TRIGGER fail ON outbox")
	r.drain(t)
	if got := d.Texts(t, "SELECT payload FROM outbox"); !slices.Equal(got, []string{"waits"}) {
		t.Errorf("pending: %q", got)
	}
}

func TestConsume_GrantsNeedNoDatabase(t *testing.T) {
	t.Parallel()
	clitest.Contains(t, clitest.Must(t, nil, "grants", "--writer", "app", "--relay", "courier", "--consumer", "billing"),
		`"public"."inbox" TO "app"`, `"public"."consume_billing" TO "courier"`)
}
