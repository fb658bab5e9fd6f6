package plancmd

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/bench"
	"github.com/postrider/postrider/cmd/postrider/internal/cli/app"
	"github.com/postrider/postrider/cmd/postrider/internal/cli/buildid"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// leftByBench counts the tables that a bench left in a SQLite file.
func leftByBench(t *testing.T, d clitest.Database) string {
	t.Helper()
	return clitest.ValueOf(t, d.Connect(t), "SELECT count(*) FROM sqlite_schema WHERE type = 'table' AND name LIKE 'postrider_bench%'")
}

func TestBench_PrintsTheFieldsAndLeavesNothing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, c := range map[string]struct {
		args   []string
		fields []string
	}{
		"drain":   {[]string{"--events", "500", "--keys", "10"}, []string{"raw_per_second", "relay_per_second", "ratio"}},
		"latency": {[]string{"--rate", "50", "--per-commit", "2", "--duration", "300ms"}, []string{"p50_ms", "p99_ms", "max_ms", "rate"}},
		"write": {
			[]string{"--writers", "2", "--duration", "300ms"},
			[]string{"commits_per_second_without_relay", "commits_per_second_with_relay", "ratio"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := clitest.NewFileDB(t)
			broker := "file:" + filepath.Join(t.TempDir(), "events.jsonl")
			text := clitest.Must(t, d.Env(), append([]string{"bench", name, "--json", "--broker", broker}, c.args...)...)
			var got map[string]float64
			clitest.DecodeJSON(t, text, &got)
			for _, field := range c.fields {
				if v, ok := got[field]; !ok || v <= 0 {
					t.Errorf("field %s: %v in %s", field, v, text)
				}
			}
			if n := leftByBench(t, d); n != "0" {
				t.Errorf("%s tables left", n)
			}
		})
	}
}

func TestBench_LeavesNothingWhereTheBrokerIsDown(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, broker := range []string{"nats://" + testenv.UnusedAddr(t), "file:/nowhere/at/all.jsonl"} {
		d := clitest.NewFileDB(t)
		clitest.Exits(t, clitest.ExitFailed, d.Env(), "bench", "drain", "--events", "10", "--broker", broker)
		if n := leftByBench(t, d); n != "0" {
			t.Errorf("broker %s: %s tables left", broker, n)
		}
	}
}

// The stream is made by a connection of the bench's own, which has to get in where
// the broker does.
func TestBench_LogsInAsTheBrokerDoes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartNATS(t, testenv.NATSConfig{Token: clitest.Canary, TLS: true, VerifyClients: true})
	dir := t.TempDir()
	token := filepath.Join(dir, "token")
	cert, key := server.ClientCert()
	file := filepath.Join(dir, "postrider.yaml")
	for name, text := range map[string]string{token: clitest.Canary, file: fmt.Sprintf(`
databases: [{name: app, url: %q}]
brokers: [{name: default, url: "tls://%s", tls: {ca_file: %q, cert_file: %q, key_file: %q}, options: {token_file: %q}}]
`, clitest.NewFileDB(t).URL, server.Addr(), server.CAFile(), cert, key, token)} {
		clitest.WriteFile(t, name, text)
	}
	text := clitest.Must(t, nil, "bench", "drain", "--config", file, "--events", "200", "--keys", "10", "--json")
	clitest.Contains(t, text, "relay_per_second")
}

// The outboxes of a schema share an inbox, which belongs to whoever was first. A
// bench must not be: it would take everybody's inbox along when it ends.
func TestBench_LeavesTheInboxAlone(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewFileDB(t)
	a := app.New(strings.NewReader(""), io.Discard, io.Discard, d.Env(), buildid.ID{})
	a.Loader.Flags.Broker = "stdout:"
	c := &benchCommand{term: a.Term, loader: a.Loader, conn: a.Conn, common: benchFlags{Read: "poll"}}
	err := c.withBench(t.Context(), func(context.Context, *bench.Env) error {
		clitest.Must(t, d.Env(), "migrate", "up") // the outbox is made while the bench runs
		d.Exec(t, "INSERT INTO inbox (consumer, identity) VALUES ('billing', '1')")
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	d.Exec(t, "INSERT INTO inbox (consumer, identity) VALUES ('billing', '2')")
	clitest.Must(t, d.Env(), "status")
}

func TestBench_WithOneWriterRemovesItsTablesFromAServer(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	clitest.EachServer(t, func(t *testing.T, d clitest.Database) {
		broker := "--broker=file:" + filepath.Join(t.TempDir(), "events.jsonl")
		clitest.Must(t, d.Env(), "bench", "latency", broker, "--rate=20", "--duration=100ms")
		clitest.Must(t, d.Env(), "bench", "write", broker, "--writers=1", "--duration=100ms")
		schema := "current_schema()"
		if d.MySQL != nil {
			schema = "DATABASE()"
		}
		if left := clitest.ValueOf(t, d.Connect(t), "SELECT count(*) FROM information_schema.tables WHERE table_schema = "+schema); left != "0" {
			t.Errorf("%s tables left", left)
		}
	})
}
