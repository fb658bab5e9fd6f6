package cli

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/bench"
	"github.com/postrider/postrider/cmd/postrider/internal/cli/buildid"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// leftByBench counts the tables that a bench left in a SQLite file.
func (d database) leftByBench(t *testing.T) string {
	t.Helper()
	return valueOf(t, d.connect(t), "SELECT count(*) FROM sqlite_schema WHERE type = 'table' AND name LIKE 'postrider_bench%'")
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
			d := newFileDB(t)
			broker := "file:" + filepath.Join(t.TempDir(), "events.jsonl")
			text := must(t, d.env(), append([]string{"bench", name, "--json", "--broker", broker}, c.args...)...)
			var got map[string]float64
			decodeJSON(t, text, &got)
			for _, field := range c.fields {
				if v, ok := got[field]; !ok || v <= 0 {
					t.Errorf("field %s: %v in %s", field, v, text)
				}
			}
			if n := d.leftByBench(t); n != "0" {
				t.Errorf("%s tables left", n)
			}
		})
	}
}

func TestBench_LeavesNothingWhereTheBrokerIsDown(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, broker := range []string{"nats://127.0.0.1:1", "file:/nowhere/at/all.jsonl"} {
		d := newFileDB(t)
		exits(t, exitFailed, d.env(), "bench", "drain", "--events", "10", "--broker", broker)
		if n := d.leftByBench(t); n != "0" {
			t.Errorf("broker %s: %s tables left", broker, n)
		}
	}
}

// The stream is made by a connection of the bench's own, which has to get in where
// the broker does.
func TestBench_LogsInAsTheBrokerDoes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartNATS(t, testenv.NATSConfig{Token: canary, TLS: true, VerifyClients: true})
	dir := t.TempDir()
	token := filepath.Join(dir, "token")
	cert, key := server.ClientCert()
	file := filepath.Join(dir, "postrider.yaml")
	for name, text := range map[string]string{token: canary, file: fmt.Sprintf(`
databases: [{name: app, url: %q}]
brokers: [{name: default, url: "tls://%s", tls: {ca_file: %q, cert_file: %q, key_file: %q}, options: {token_file: %q}}]
`, newFileDB(t).url, server.Addr(), server.CAFile(), cert, key, token)} {
		writeFile(t, name, text)
	}
	text := must(t, nil, "bench", "drain", "--config", file, "--events", "200", "--keys", "10", "--json")
	contains(t, text, "relay_per_second")
}

// The outboxes of a schema share an inbox, which belongs to whoever was first. A
// bench must not be: it would take everybody's inbox along when it ends.
func TestBench_LeavesTheInboxAlone(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newFileDB(t)
	a := newApp(strings.NewReader(""), io.Discard, io.Discard, d.env(), buildid.ID{})
	a.loader.flags.broker = "stdout:"
	c := &benchCommand{term: a.term, loader: a.loader, conn: a.conn, common: benchFlags{read: "poll"}}
	err := c.withBench(t.Context(), func(context.Context, *bench.Env) error {
		must(t, d.env(), "migrate", "up") // the outbox is made while the bench runs
		d.exec(t, "INSERT INTO inbox (consumer, identity) VALUES ('billing', '1')")
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	d.exec(t, "INSERT INTO inbox (consumer, identity) VALUES ('billing', '2')")
	must(t, d.env(), "status")
}

func TestBench_WithOneWriterRemovesItsTablesFromAServer(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachServer(t, func(t *testing.T, d database) {
		broker := "--broker=file:" + filepath.Join(t.TempDir(), "events.jsonl")
		must(t, d.env(), "bench", "latency", broker, "--rate=20", "--duration=100ms")
		must(t, d.env(), "bench", "write", broker, "--writers=1", "--duration=100ms")
		schema := "current_schema()"
		if d.my != nil {
			schema = "DATABASE()"
		}
		if left := valueOf(t, d.connect(t), "SELECT count(*) FROM information_schema.tables WHERE table_schema = "+schema); left != "0" {
			t.Errorf("%s tables left", left)
		}
	})
}
