package operatortest

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/bench/verify"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// verifyEnv makes the test binary stand in for verify's relay processes.
func verifyEnv(d clitest.Database) []string { return append(d.Env(), "POSTRIDER_TEST_AS_PROGRAM=1") }

func requireNoCheckTables(t *testing.T, d clitest.Database) {
	t.Helper()
	query := "SELECT count(*) FROM sqlite_schema WHERE name"
	if d.PG != nil {
		query = "SELECT count(*) FROM pg_class WHERE relname"
	} else if d.MySQL != nil {
		query = "SELECT count(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME"
	}
	var n int
	if err := d.Connect(t).QueryRowContext(t.Context(), query+" LIKE 'postrider_check%'").Scan(&n); err != nil || n > 0 {
		t.Errorf("%d tables left, %v", n, err)
	}
}

func TestVerify_KillsCountsAndLeavesTheOutboxAlone(t *testing.T) {
	t.Parallel()
	tier.CI(t)
	for name, c := range map[string]struct {
		database func(*testing.T) clitest.Database
		broker   func(*testing.T) string
		soak     bool // its server is slow to start
	}{
		"nats":     {clitest.NewPG, func(t *testing.T) string { return testenv.NATS(t).URL() + "?create_stream=true" }, false},
		"redis":    {clitest.NewMariaDB, func(t *testing.T) string { return testenv.Redis(t).URL() + "?max_len=1" }, false},
		"file":     {clitest.NewFileDB, func(t *testing.T) string { return "file:" + filepath.Join(t.TempDir(), "out") }, false},
		"kafka":    {clitest.NewPG, func(t *testing.T) string { return testenv.Kafka(t).URL() }, true},
		"rabbitmq": {clitest.NewPG, func(t *testing.T) string { return testenv.RabbitMQ(t).URL() }, true},
		"artemis":  {clitest.NewFileDB, func(t *testing.T) string { return testenv.Artemis(t).URL() }, true},
		"amqp10":   {clitest.NewFileDB, func(t *testing.T) string { return strings.Replace(testenv.RabbitMQ(t).URL(), "amqp:", "amqp10:", 1) }, true},
	} {
		if c.soak && !tier.Soaking() {
			continue
		}
		t.Run(name, func(t *testing.T) {
			if name == "redis" {
				tier.Full(t)
			}
			t.Parallel()
			d := c.database(t)
			clitest.Must(t, d.Env(), "migrate", "up")
			clitest.Must(t, d.Env(), "write", "--topic", "live", "--payload", "{}")
			r := clitest.Program(t, verifyEnv(d), "verify", "--broker", c.broker(t), "--events", "120", "--kills", "2", "--timeout", "15m", "--json")
			var got verify.Account
			if err := json.Unmarshal([]byte(r.Out), &got); err != nil || r.Code != clitest.ExitFine {
				t.Fatalf("exit %d, %v\n%s", r.Code, err, r.Shown())
			}
			clitest.Contains(t, got.String(), "written=120 kills=2 received=", " distinct=120 lost=0 invented=0 out_of_order=0")
			clitest.Contains(t, r.Errors, "between publish and settle", "between fetch and publish")
			if name != "nats" && got.Received == got.Distinct { // a stream drops duplicates
				t.Errorf("a kill between publish and settle repeated nothing: %s", got)
			}
			clitest.Contains(t, clitest.Must(t, d.Env(), "status", "--json"), `"pending_events": 1,`)
			requireNoCheckTables(t, d)
		})
	}
}

func TestVerify_ReadsBackWithTheBrokersTLS(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	readBack := func(url, ca string, client func() (cert, key string)) {
		b := config.Broker{URL: url, TLS: config.TLS{CAFile: ca}}
		b.TLS.CertFile, b.TLS.KeyFile = client()
		var s plugins.Scratch
		var err error
		clitest.Eventually(t, func() bool { // a handshake has a few seconds
			if s, err = plugins.NewScratch(t.Context(), &b, "postrider_check_tls"); err == nil {
				defer s.Remove()
				err = s.Read(t.Context(), func([]byte) {})
			}
			return err == nil
		}, func() string { return err.Error() })
	}
	redis := testenv.StartRedis(t, testenv.RedisConfig{TLS: true, VerifyClients: true})
	readBack(redis.URL(), redis.CAFile(), redis.ClientCert)
	if tier.Soaking() { // it is slow to start
		rabbit := testenv.RabbitMQ(t)
		readBack(rabbit.TLSURL(), rabbit.CAFile(), rabbit.ClientCert)
	}
}

func TestVerify_CleansUpWhenInterrupted(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d, dir := clitest.NewPG(t), t.TempDir()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var log testutil.Buffer
	go func() {
		defer interrupt()
		for ctx.Err() == nil && !strings.Contains(log.String(), "round 2") {
			time.Sleep(50 * time.Millisecond)
		}
	}()
	args := []string{"verify", "--broker", "file:" + filepath.Join(dir, "out"), "--events", "2000", "--kills", "99"}
	if code := clitest.Run(ctx, args, nil, io.Discard, &log, verifyEnv(d)); code != clitest.ExitFailed {
		t.Errorf("exit %d", code)
	}
	clitest.Contains(t, log.String(), "error: round ")
	requireNoCheckTables(t, d)
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

func TestVerify_RefusesWhatItCannotCheck(t *testing.T) {
	t.Parallel()
	env := verifyEnv(clitest.NewFileDB(t))
	clitest.Complains(t, env, clitest.ExitMistake, []string{"no broker", "hint: "}, "verify")
	clitest.Complains(t, env, clitest.ExitMistake, []string{"read it back", "hint: "}, "verify", "--broker", "https://example.com/hook")
	clitest.Complains(t, env, clitest.ExitMistake, []string{"--events", "hint: "}, "verify", "--events", "79")
	clitest.Complains(t, env, clitest.ExitMistake, []string{"--kills"}, "verify", "--kills", "0")
	clitest.Complains(t, env, clitest.ExitFailed, []string{`broker "default"`}, "verify", "--broker", "nats://app:"+clitest.Canary+"@"+testenv.UnusedAddr(t))
}
