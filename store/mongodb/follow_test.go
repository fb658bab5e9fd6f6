package mongodb_test

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/operate/mongoconn"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/mongodb"
)

func TestFollow_AnotherReplicaSet(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	blue, green := testenv.StartMongoDB(t, testenv.MongoDBConfig{}), testenv.StartMongoDB(t, testenv.MongoDBConfig{})
	connect := func(url string) (*mongodb.Store, *mongoconn.Conn) {
		store, err := mongodb.New(mongodb.Config{URL: url})
		testutil.Must(t, err)
		conn := mongoconn.New(func() (string, error) { return url, nil }, outbox.Names{})
		t.Cleanup(func() { store.Close(); conn.Close() })
		testutil.Must(t, store.Migrate(t.Context()))
		return store, conn
	}
	connect(green.URL("", "shop"))
	name := testenv.Proxy(t, blue.Addr()) // only the seed, as a DNS record is
	store, command := connect("mongodb://" + name.Addr() + "/shop")
	writer, err := command.Writer(0)
	testutil.Must(t, err)
	tx, err := writer.Write(t.Context(), outbox.Event{Topic: "orders", Payload: []byte("{}")})
	testutil.Must(t, err)
	testutil.Must(t, tx.Commit())
	if news, err := store.Follow(t.Context()); err != nil || news != (driver.Switchover{}) {
		t.Fatalf("before the move: %+v, %v", news, err)
	}

	name.Redirect(green.Addr())
	news, err := store.Follow(t.Context())
	if err != nil || !news.Moved || news.Left != 1 || !strings.Contains(news.From, blue.Addr()) || !strings.Contains(news.To, green.Addr()) {
		t.Fatalf("after the move: %+v, %v", news, err)
	}
	if r, err := store.Report(t.Context()); err != nil || r.PendingEvents != 0 {
		t.Errorf("the store sees %d events of the old server (%v)", r.PendingEvents, err)
	}
	testutil.Eventually(t, "a command follows", func() bool {
		n, err := command.Backlog(t.Context(), 1)
		return err == nil && n == 0
	})
}
