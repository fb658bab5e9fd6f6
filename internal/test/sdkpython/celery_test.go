//go:build unix

package sdkpython

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func TestCelery_OnValkeyEveryCommittedTaskRunsDespiteCrashes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartRedis(t, testenv.RedisConfig{AppendOnly: true})
	crashCelery(t, server.URL(), server.URL(), map[string]func(){"kill": server.Kill, "start": server.Start})
}

func TestCelery_OnRabbitMQEveryCommittedTaskRunsDespiteCrashes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartRabbitMQ(t, testenv.RabbitMQConfig{})
	server.Sync(t)
	crashCelery(t, server.URL(), "file://"+t.TempDir(), map[string]func(){"kill": server.Kill, "start": server.Start})
}

// crashCelery runs the script that holds the assertions. It prints the name of an action on the
// queue's server, and waits for a line that says that it is done.
func crashCelery(t *testing.T, broker, backend string, actions map[string]func()) {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), tools(t), "-B", inRepository(t, "sdk/python/tests/celery_crashes.py"))
	cmd.Dir, cmd.Stderr = t.TempDir(), &stderr
	cmd.Env = append(os.Environ(), celeryEnv(t, broker, backend)...)
	answers, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	requests, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(requests); lines.Scan(); {
		action, ok := actions[lines.Text()]
		if !ok {
			t.Log(lines.Text())
			continue
		}
		action()
		if _, err := fmt.Fprintln(answers); err != nil {
			t.Error(err)
		}
	}
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, &stderr)
	}
}

// BenchmarkCelery compares a plain delay with a stored one, and with forwarding. Each case runs for
// a fixed number of tasks, so pass -benchtime 1x.
func BenchmarkCelery(b *testing.B) {
	for _, name := range []string{"Valkey", "ValkeyWithResults", "RabbitMQ"} {
		b.Run(name, func(b *testing.B) {
			var broker, backend string
			if name == "RabbitMQ" {
				broker = testenv.StartRabbitMQ(b, testenv.RabbitMQConfig{}).URL()
			} else {
				broker = testenv.StartRedis(b, testenv.RedisConfig{}).URL()
			}
			if name == "ValkeyWithResults" {
				backend = broker
			}
			out := run(b, b.TempDir(), celeryEnv(b, broker, backend), "", tools(b), "-B", inRepository(b, "sdk/python/tools/benchmark_celery.py"))
			var delayed, stored, committed, forwarded float64
			if _, err := fmt.Sscan(out, &delayed, &stored, &committed, &forwarded); err != nil {
				b.Fatalf("%v: %q", err, out)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(delayed, "delay/s")
			b.ReportMetric(stored, "stored/s")
			b.ReportMetric(committed, "committed/s")
			b.ReportMetric(forwarded, "forward/s")
			b.ReportMetric(forwarded/delayed, "ratio")
		})
	}
}

func celeryEnv(t testing.TB, broker, backend string) []string {
	t.Helper()
	return []string{
		"PATH=" + filepath.Dir(testenv.Command(t)) + string(os.PathListSeparator) + os.Getenv("PATH"),
		"SHOP_DATABASE=" + testenv.Postgres(t).Database(t, testenv.Migrated(outbox.Names{})),
		"SHOP_BROKER=" + broker,
		"SHOP_BACKEND=" + backend,
	}
}
