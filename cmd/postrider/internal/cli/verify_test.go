package cli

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
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// verifyEnv makes the test binary stand in for verify's relay processes.
func (d database) verifyEnv() []string { return append(d.env(), "POSTRIDER_TEST_AS_PROGRAM=1") }

func (d database) requireNoCheckTables(t *testing.T) {
	t.Helper()
	query := "SELECT count(*) FROM sqlite_schema WHERE name"
	if d.pg != nil {
		query = "SELECT count(*) FROM pg_class WHERE relname"
	} else if d.my != nil {
		query = "SELECT count(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME"
	}
	var n int
	if err := d.connect(t).QueryRowContext(t.Context(), query+" LIKE 'postrider_check%'").Scan(&n); err != nil || n > 0 {
		t.Errorf("%d tables left, %v", n, err)
	}
}

func TestVerify_KillsCountsAndLeavesTheOutboxAlone(t *testing.T) {
	t.Parallel()
	tier.CI(t)
	for name, c := range map[string]struct {
		database func(*testing.T) database
		broker   func(*testing.T) string
		soak     bool // its server is slow to start
	}{
		"nats":     {newPG, func(t *testing.T) string { return testenv.NATS(t).URL() + "?create_stream=true" }, false},
		"redis":    {newMariaDB, func(t *testing.T) string { return testenv.Redis(t).URL() + "?max_len=1" }, false},
		"file":     {newFileDB, func(t *testing.T) string { return "file:" + filepath.Join(t.TempDir(), "out") }, false},
		"kafka":    {newPG, func(t *testing.T) string { return testenv.Kafka(t).URL() }, true},
		"rabbitmq": {newPG, func(t *testing.T) string { return testenv.RabbitMQ(t).URL() }, true},
		"artemis":  {newFileDB, func(t *testing.T) string { return testenv.Artemis(t).URL() }, true},
		"amqp10":   {newFileDB, func(t *testing.T) string { return strings.Replace(testenv.RabbitMQ(t).URL(), "amqp:", "amqp10:", 1) }, true},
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
			must(t, d.env(), "migrate", "up")
			must(t, d.env(), "write", "--topic", "live", "--payload", "{}")
			r := program(t, d.verifyEnv(), "verify", "--broker", c.broker(t), "--events", "120", "--kills", "2", "--timeout", "15m", "--json")
			var got verify.Account
			if err := json.Unmarshal([]byte(r.out), &got); err != nil || r.code != exitFine {
				t.Fatalf("exit %d, %v\n%s", r.code, err, r.shown())
			}
			contains(t, got.String(), "written=120 kills=2 received=", " distinct=120 lost=0 invented=0 out_of_order=0")
			contains(t, r.errors, "between publish and settle", "between fetch and publish")
			if name != "nats" && got.Received == got.Distinct { // a stream drops duplicates
				t.Errorf("a kill between publish and settle repeated nothing: %s", got)
			}
			contains(t, must(t, d.env(), "status", "--json"), `"pending_events": 1,`)
			d.requireNoCheckTables(t)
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
		eventually(t, func() bool { // a handshake has a few seconds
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
	d, dir := newPG(t), t.TempDir()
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
	if code := run(ctx, args, nil, io.Discard, &log, d.verifyEnv()); code != exitFailed {
		t.Errorf("exit %d", code)
	}
	contains(t, log.String(), "error: round ")
	d.requireNoCheckTables(t)
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

func TestVerify_RefusesWhatItCannotCheck(t *testing.T) {
	t.Parallel()
	env := newFileDB(t).verifyEnv()
	complains(t, env, exitMistake, []string{"no broker", "hint: "}, "verify")
	complains(t, env, exitMistake, []string{"read it back", "hint: "}, "verify", "--broker", "https://example.com/hook")
	complains(t, env, exitMistake, []string{"--events", "hint: "}, "verify", "--events", "79")
	complains(t, env, exitMistake, []string{"--kills"}, "verify", "--kills", "0")
	complains(t, env, exitFailed, []string{`broker "default"`}, "verify", "--broker", "nats://app:"+canary+"@127.0.0.1:1")
}
