//go:build unix

package consumetest

import (
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/consumer"
	natsconsumer "github.com/postrider/postrider/consumer/nats"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/mongoinbox"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

// readModel is the handler "billing". It appends each event's id to a table, behind the inbox.
func readModel(t *testing.T, d clitest.Database) (address string) {
	d.Exec(t, "CREATE TABLE model (place serial, id integer)")
	box, err := inbox.New(outbox.Postgres, inbox.Config{})
	testutil.Must(t, err)
	db := d.Connect(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			return
		}
		id, _ := url.PathUnescape(r.Header.Get("webhook-id"))
		tx, err := db.BeginTx(r.Context(), nil)
		if err == nil {
			defer tx.Rollback()
			_, err = box.Process(r.Context(), tx, "billing", inbox.Message{ID: id}, func(ctx context.Context) error {
				_, err := tx.ExecContext(ctx, "INSERT INTO model (id) VALUES ($1)", r.Header.Get("ce-id"))
				return err
			})
		}
		if err != nil || tx.Commit() != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// rebuilt is a running consumer "billing", whose read model is the table "model".
type rebuilt struct {
	d  clitest.Database
	in inflow
	// ids returns the ids in the model, in the order in which they were applied.
	ids func() []string
	// empty is the shell command that empties the model.
	empty string
	flags []string
}

const rebuiltKeys, beforeRebuild, afterRebuild = 4, 40, 120

func (c rebuilt) send(t *testing.T, from, to int) {
	for n := from; n < to; n++ {
		c.in.send(t, strconv.Itoa(n), strconv.Itoa(n%rebuiltKeys), "{}")
	}
}

func (c rebuilt) await(t *testing.T, n int) {
	t.Helper()
	clitest.Eventually(t, func() bool { return len(c.ids()) == n }, func() string { return fmt.Sprint(c.ids()) })
}

func (c rebuilt) rebuild(t *testing.T, reset string, flags ...string) clitest.Result {
	args := slices.Concat([]string{"rebuild", "--consumer", "billing", "--from", c.in.url, "--reset", reset}, c.flags, flags)
	return clitest.Program(t, append(c.d.Env(), "PATH=/usr/bin:/bin"), args...)
}

// check kills a first rebuild after its reset, and lets a second one finish, while events arrive.
func (c rebuilt) check(t *testing.T, origin string) {
	clitest.Contains(t, c.rebuild(t, c.empty, "--dry-run").Out, "has applied 40 events", origin, "other effects repeat", "erased events come back")
	clitest.Contains(t, c.rebuild(t, c.empty).Errors, "add --yes")
	c.await(t, beforeRebuild)

	var writer sync.WaitGroup
	writer.Go(func() { c.send(t, beforeRebuild, afterRebuild/2) })
	clitest.Contains(t, c.rebuild(t, c.empty+" && false", "--yes").Errors, "running the reset", "stays paused")
	writer.Wait()
	writer.Go(func() { c.send(t, afterRebuild/2, afterRebuild) })
	if result := c.rebuild(t, c.empty, "--yes"); result.Code != clitest.ExitFine || !strings.Contains(result.Out, "rebuild finished") {
		t.Fatal(result.Shown())
	}
	writer.Wait()
	c.checkOrder(t, afterRebuild)
}

func (c rebuilt) checkOrder(t *testing.T, events int) {
	t.Helper()
	c.await(t, events)
	var seen [rebuiltKeys]int
	for _, text := range c.ids() {
		n, _ := strconv.Atoi(text)
		if n/rebuiltKeys != seen[n%rebuiltKeys] {
			t.Fatalf("event %d came after %d others of its key", n, seen[n%rebuiltKeys])
		}
		seen[n%rebuiltKeys]++
	}
}

// behindConsume starts "postrider consume", which has then applied the first events.
func behindConsume(t *testing.T) rebuilt {
	d, in := clitest.NewPG(t), newInflow(t)
	startConsumer(t, d.Env(), "billing", in.url, readModel(t, d))
	c := rebuilt{d: d, in: in, empty: fmt.Sprintf("psql '%s' -qc 'TRUNCATE model'", d.URL)}
	c.ids = func() []string { return d.Texts(t, "SELECT id FROM model ORDER BY place") }
	c.send(t, 0, beforeRebuild)
	c.await(t, beforeRebuild)
	return c
}

func TestRebuild_ReadsTheBrokerAgain(t *testing.T) {
	t.Parallel()
	c := behindConsume(t)
	clitest.Contains(t, c.rebuild(t, c.empty, "--yes", "--handler", "biling").Errors, `no entry of "biling"`)
	c.check(t, "from the broker")
	clitest.Contains(t, clitest.Must(t, c.d.Env(), "audit", "--consumer", "billing"), `rebuild of "billing" from the beginning`)
}

func TestRebuild_CanBeRepeatedBeforeItsFirstEventIsApplied(t *testing.T) {
	t.Parallel()
	c := behindHistory(t)
	lock := c.d.Begin(t, "LOCK model") // it holds every call of the handler
	ctx, interrupt := context.WithCancel(t.Context())
	var first sync.WaitGroup
	first.Go(func() {
		clitest.ProgramUntil(ctx, t, "", append(c.d.Env(), "PATH=/usr/bin:/bin"), "rebuild", "--consumer", "billing", "--from", c.in.url, "--reset", "true", "--yes")
	})
	clitest.Eventually(t, func() bool {
		return len(c.d.Texts(t, "SELECT id FROM consume_billing")) == beforeRebuild && len(c.d.Texts(t, "SELECT key FROM inbox_version WHERE key LIKE '%stopped' AND version > 0")) == 0
	}, func() string { return "the first rebuild has not resumed" })
	interrupt()
	first.Wait()
	clitest.Contains(t, c.rebuild(t, "true", "--dry-run").Shown(), "dry run")
	testutil.Must(t, lock.Rollback())
}

func TestRebuild_TakesTheHistoryIfTheBrokerLacksThePeriod(t *testing.T) {
	t.Parallel()
	behindHistory(t).check(t, "from the consumer's history")
}

// The model is a file, so that one handler and one reset serve each database. No transaction fails after its call.
func TestRebuild_ServesAGoConsumer(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, d clitest.Database, dialect outbox.Dialect, handler func(apply func(consumer.Event) error) consumer.Handler) {
		clitest.Must(t, d.Env(), "migrate", "up")
		in, model := newInflow(t), filepath.Join(t.TempDir(), "model")
		file, err := os.OpenFile(model, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		testutil.Must(t, err)
		defer file.Close()
		client, err := natsconsumer.New(natsconsumer.Config{URL: testenv.NATS(t).URL(), Stream: in.stream, Consumer: "billing"})
		testutil.Must(t, err)
		defer client.Close(context.Background())
		billing, err := consumer.New(consumer.Config{
			Name: "billing", Client: client, Dialect: dialect, Concurrency: 1,
			Handler: handler(func(e consumer.Event) error {
				_, err := fmt.Fprintln(file, e.ID[strings.LastIndexAny(e.ID, " #:")+1:])
				return err
			}),
		})
		testutil.Must(t, err)
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() {
			if err := billing.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		c := rebuilt{d: d, in: in, empty: ": >" + model, flags: []string{"--call-timeout", "2s"}}
		if d.PG != nil {
			operator := d.PG.Role(t, "")
			d.Exec(t, clitest.Must(t, d.Env(), "grants", "--handler", d.PG.Role(t, ""), "--relay", operator))
			c.d.URL = testenv.As(t, d.URL, operator)
		}
		c.ids = func() []string {
			text, err := os.ReadFile(model)
			testutil.Must(t, err)
			return strings.Fields(string(text))
		}
		c.send(t, 0, beforeRebuild)
		c.await(t, beforeRebuild)
		clitest.Eventually(t, func() bool { return strings.Contains(c.rebuild(t, c.empty, "--dry-run").Out, "applied 40") }, func() string { return c.rebuild(t, c.empty, "--dry-run").Shown() })
		c.check(t, "from the broker")
		clitest.Contains(t, clitest.Must(t, d.Env(), "audit"), `rebuild of "billing" from the beginning`)
	}
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		dialect := outbox.SQLite
		if d.PG != nil {
			dialect = outbox.Postgres
		} else if d.MySQL != nil {
			dialect = outbox.MySQL
		}
		test(t, d, dialect, func(apply func(consumer.Event) error) consumer.Handler {
			return consumer.SQL(d.Connect(t), func(_ context.Context, _ *sql.Tx, e consumer.Event) error { return apply(e) })
		})
	})
	t.Run("mongodb", func(t *testing.T) {
		tier.Full(t)
		t.Parallel()
		d := clitest.Database{URL: testenv.MongoDB(t).Database(t)}
		client, err := mongo.Connect(options.Client().ApplyURI(d.URL))
		testutil.Must(t, err)
		defer func() { _ = client.Disconnect(context.Background()) }()
		address, err := url.Parse(d.URL)
		testutil.Must(t, err)
		var none outbox.Dialect
		test(t, d, none, func(apply func(consumer.Event) error) consumer.Handler {
			return mongoinbox.Handler(client.Database(address.Path[1:]), func(_ context.Context, _ *mongo.Session, e consumer.Event) error { return apply(e) })
		})
	})
}

func TestRebuild_RefusesAHandlerOfItsOwnOutbox(t *testing.T) {
	t.Parallel()
	said := clitest.Program(t, clitest.NewFileDB(t).Migrated(t).Env(), "rebuild", "--consumer", "billing", "--reset", "true", "--yes")
	clitest.Contains(t, said.Errors, "reads its own outbox cannot be rebuilt")
}

func TestRebuild_ChangesNothingUnlessThePeriodIsKept(t *testing.T) {
	t.Parallel()
	d, s := clitest.NewFileDB(t), jetStreamLog(t)
	storeLog(t, d, openIntake(t, d), s, 2, 4)
	s.trim(1)
	said := clitest.Fails(t, d.Env(), "rebuild", "--consumer", "billing", "--from", s.url, "--reset", "false", "--yes")
	clitest.Contains(t, said, "no longer has all events", "the log begins at", "the history may lack those before")
	if paused := d.Texts(t, "SELECT name FROM consume_billing_control"); len(paused) > 0 {
		t.Errorf("%v is paused", paused)
	}
}
