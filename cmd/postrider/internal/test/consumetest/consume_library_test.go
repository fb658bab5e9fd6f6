//go:build unix

package consumetest

import (
	"context"
	"database/sql"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/mongoinbox"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/pgxinbox"
)

// applyWithLibrary runs a Go consumer until it has applied exactly the one-digit messages in want.
func applyWithLibrary(t *testing.T, d clitest.Database, s logSource, want string) {
	t.Helper()
	source, err := plugins.NewSource(config.Consumer{Name: "billing", From: config.Endpoint{URL: s.url}})
	testutil.Must(t, err)
	defer closeSource(source)
	var got testutil.Buffer
	record := func(e consumer.Event) error {
		_, err := got.Write([]byte(e.ID))
		return err
	}
	scheme, _, _ := strings.Cut(d.URL, ":")
	cfg := consumer.Config{
		Name: "billing", Client: source, Dialect: outbox.Dialect(scheme), Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
		Decode: func(d consumer.Delivery) (consumer.Event, error) {
			return consumer.Event{ID: string(d.Payload), Key: "k"}, nil
		},
	}
	switch scheme {
	case "mongodb":
		cfg.Handler = mongoinbox.Handler(mongotest.Open(t, d.URL), func(_ context.Context, _ *mongo.Session, e consumer.Event) error { return record(e) })
	case "postgres":
		pool, err := pgxpool.New(t.Context(), d.URL)
		testutil.Must(t, err)
		defer pool.Close()
		cfg.Handler = pgxinbox.Handler(pool, func(_ context.Context, _ pgx.Tx, e consumer.Event) error { return record(e) })
	default:
		cfg.Handler = consumer.SQL(d.Connect(t), func(_ context.Context, _ *sql.Tx, e consumer.Event) error { return record(e) })
	}
	c, err := consumer.New(cfg)
	testutil.Must(t, err)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	running.Go(func() {
		if err := c.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	clitest.Eventually(t, func() bool { return len(got.String()) >= len(want) && c.Status().InHand == 0 }, got.String)
	if got.String() != want {
		t.Fatalf("applied %s, want %s", &got, want)
	}
}

// backUpInbox copies the inbox of any database.
func backUpInbox(t *testing.T, d clitest.Database) (restore func()) {
	copyTables := func(from, to string) {
		for _, name := range []string{"inbox", "inbox_version"} {
			switch {
			case strings.HasPrefix(d.URL, "mongodb"):
				_, err := mongotest.Open(t, d.URL).Collection(from+name).Aggregate(t.Context(), bson.A{bson.M{"$out": to + name}})
				testutil.Must(t, err)
			case from == "":
				d.Exec(t, "CREATE TABLE "+to+name+" AS SELECT * FROM "+name)
			default:
				d.Exec(t, "DELETE FROM "+name)
				d.Exec(t, "INSERT INTO "+name+" SELECT * FROM "+from+name)
			}
		}
	}
	copyTables("", "copy_")
	return func() { copyTables("copy_", "") }
}

func TestGoConsumer_AppliesAgainWhatARestoreHasLost(t *testing.T) {
	t.Parallel()
	for _, pair := range []string{"kfake postgres", "redis mongodb", "jetstream mariadb", "filtered sqlite", "transactions sqlite", "kafka mysql"} {
		t.Run(pair, func(t *testing.T) {
			source, kind, _ := strings.Cut(pair, " ")
			if kind != "mariadb" && kind != "mongodb" {
				tier.Full(t)
			}
			t.Parallel()
			d, s := reconcileDatabases[kind](t).Migrated(t), logSources[source](t)
			s.fill(0, 3)
			applyWithLibrary(t, d, s, "012")
			restore := backUpInbox(t, d)
			s.fill(3, 7)
			applyWithLibrary(t, d, s, "3456")
			restore()
			s.fill(7, 9)
			applyWithLibrary(t, d, s, "345678")
		})
	}
}

func TestGoConsumer_ContinuesWithoutAccessToPositions(t *testing.T) {
	t.Parallel()
	d, s := clitest.NewFileDB(t).Migrated(t), fakeKafkaLog(t)
	d.Exec(t, "DROP TABLE inbox_version")
	s.fill(0, 3)
	applyWithLibrary(t, d, s, "012")
}
