package plugins

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

// TestBrokerPlugins: what a URL's query and the options may hold for brokers whose
// URLs have parameters of their own.
func TestBrokerPlugins(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "url")
	if err := os.WriteFile(file, []byte("sql+postgres://u:p@h/bank?sslmode=disable&apply=credit\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		broker config.Broker
		ok     bool
	}{
		"postgres":              {config.Broker{URL: "sql+postgres://u:p@h/bank?sslmode=disable&apply=credit"}, true},
		"postgres from a file":  {config.Broker{URLFile: file}, true},
		"postgres, bad mode":    {config.Broker{URL: "sql+postgres://u:p@h/bank?sslmode=perhaps"}, false},
		"postgres, bad option":  {config.Broker{URL: "sql+postgres://u:p@h/bank", Options: map[string]any{"aply": "credit"}}, false},
		"mysql":                 {config.Broker{URL: "sql+mysql://u:p@h/bank?ssl-mode=REQUIRED&apply=credit"}, true},
		"mysql, bad option":     {config.Broker{URL: "sql+mysql://u:p@h/bank?aply=credit"}, false},
		"sqlite":                {config.Broker{URL: "sql+sqlite:bank.db", Options: map[string]any{"apply": "credit"}}, true},
		"pubsub":                {config.Broker{URL: "pubsub://shop?emulator=localhost:8085", Options: map[string]any{"max_requests": 3}}, true},
		"pubsub, bad option":    {config.Broker{URL: "pubsub://shop?emulater=localhost:8085"}, false},
		"pubsub, client's cert": {config.Broker{URL: "pubsub://shop", TLS: config.TLS{CertFile: "x"}}, false},
	} {
		b, err := NewBroker(c.broker, io.Discard)
		if (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
		if err == nil {
			_ = b.Close(t.Context())
		}
	}
}

// The relay's pool for an adopted table gives up a server that takes connections and says
// nothing, also where nobody's context ends.
func TestPoolMySQL_GivesUpAServerThatSaysNothing(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	db, err := MySQL.Pool(func() (string, error) { return "mysql://u@" + l.Addr().String() + "/shop", nil }, SilenceLimit)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	done := make(chan error, 1)
	go func() { done <- db.PingContext(context.Background()) }()
	select {
	case err := <-done:
		if err == nil {
			t.Error("connected")
		}
	case <-time.After(2 * time.Minute):
		t.Error("still waits")
	}
}

func TestKafkaRegion(t *testing.T) {
	t.Parallel()
	if got := kafkaRegion("kafka://k:s@b-1.shop.abc.c2.kafka.eu-north-1.amazonaws.com:9098,b-2"); got != "eu-north-1" {
		t.Errorf("region %q", got)
	}
}
