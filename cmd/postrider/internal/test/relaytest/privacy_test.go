package relaytest

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// secretConfig is a configuration with secrets wherever there is room for one.
func secretConfig(t *testing.T, d clitest.Database, broker, format string) []string {
	t.Helper()
	text := fmt.Sprintf(`
databases: [{name: default, url: %q}]
brokers: [{name: default, url: %q}]
routes:
  - {topic: letters, on_failure: dead_letter, headers: {x-token: %[3]s}}
  - {topic: keyed, destination: "keyed.{key}"}
  - {topic: nowhere, destination: "$JS.{key}"}
  - {topic: attempts, destination: "{header.none}.{key}", max_attempts: 1}
  - {topic: "*"}
relay: {lease: 2s, publish_timeout: 1s}
log: {level: debug, format: %[4]s}
`, d.URL, broker, clitest.Whisper, format)
	file := clitest.PutFile(t, t.TempDir(), "postrider.yaml", text)
	return []string{"POSTRIDER_CONFIG=" + file}
}

// withSecret is the database with the canary as the password, if it has passwords.
func withSecret(t *testing.T, d clitest.Database) clitest.Database {
	t.Helper()
	if d.MySQL != nil {
		user := d.MySQL.User(t)
		d.MySQL.Exec(t, "ALTER USER "+user+" IDENTIFIED BY '"+clitest.Canary+"'; GRANT ALL ON *.* TO "+user)
		d.URL = clitest.WithPassword(t, testenv.As(t, d.URL, user), clitest.Canary)
		return d
	}
	if d.IsFile() {
		return d
	}
	role := d.PG.Role(t, "SUPERUSER LOGIN")
	d.Exec(t, "ALTER ROLE "+role+" PASSWORD '"+clitest.Canary+"'")
	d.URL = clitest.WithPassword(t, testenv.As(t, d.URL, role), clitest.Canary)
	return d
}

// columnsOf are what the relay wrote of errors.
func columnsOf(t *testing.T, d clitest.Database) string {
	t.Helper()
	var all strings.Builder
	for _, text := range d.Texts(t, `SELECT coalesce(last_error, '') FROM outbox
		UNION ALL SELECT cause FROM outbox_dead UNION ALL SELECT coalesce(last_error, '') FROM outbox_dead UNION ALL SELECT coalesce(last_error, '') FROM outbox_delivered`) {
		all.WriteString(text + "\n")
	}
	return all.String()
}

// TestS69_Guarantee10_NothingSecretIsShown: logs, metrics and error columns never
// contain payload, header values or credentials; keys are hashed unless allowed.
// program and startRelay fail the test where a secret is printed.
func TestS69_Guarantee10_NothingSecretIsShown(t *testing.T) {
	t.Parallel()
	server := testenv.StartNATS(t, testenv.NATSConfig{User: "app", Password: clitest.Canary, MaxPayload: 8192})
	for _, format := range []string{"text", "json"} {
		t.Run(format, func(t *testing.T) {
			clitest.EachKindWith(t, "postgres", func(t *testing.T, d clitest.Database) {
				if format == "text" && !d.IsFile() {
					tier.Full(t)
				}
				d = withSecret(t, d)
				broker := "nats://app:" + clitest.Canary + "@" + server.Addr() + "?create_stream=true"
				env := secretConfig(t, d, broker, format)
				clitest.Must(t, env, "migrate", "up")
				clitest.Must(t, env, "migrate", "status")
				clitest.Must(t, env, "config", "print")
				clitest.Must(t, env, "config", "check")
				for _, topic := range []string{"letters", "keyed", "nowhere", "attempts", "blocked"} {
					for _, size := range []int{9000, 1} {
						clitest.Must(t, env, clitest.SecretEvent(topic, clitest.Whisper+" key", size)...)
						clitest.Must(t, env, clitest.SecretEvent(topic, "", size)...)
					}
				}
				r := clitest.StartRelay(t, env)
				r.WaitFor(t, "key blocked")
				r.WaitFor(t, "dead letter")
				clitest.Eventually(t, func() bool {
					text := columnsOf(t, d)
					return strings.Count(text, "\n") >= 20 && strings.Contains(text, "max") && strings.Contains(text, "header")
				}, func() string { return columnsOf(t, d) + r.Errors.String() })
				admin := clitest.AdminAddress(t, r)
				shown := columnsOf(t, d)
				for _, path := range []string{"/metrics", "/healthz", "/readyz", "/progressz"} {
					_, text := clitest.Get(t, "http://"+admin+path)
					shown += text
				}
				clitest.SilentOn(t, "a column or the admin address", shown)
				lookAtEverything(t, append(env, "POSTRIDER_ADMIN__LISTEN="+admin))
				r.MustStop(t)
				clitest.Program(t, env, "relay", "--once")
			})
		})
	}
}

// lookAtEverything runs the commands that look.
func lookAtEverything(t *testing.T, env []string) {
	t.Helper()
	clitest.Program(t, env, "status")
	clitest.Program(t, env, "status", "--json", "--max-age", "1ms")
	clitest.Program(t, env, "why", "--key", clitest.Whisper+" key")
	clitest.Program(t, env, "why", "--key", clitest.Whisper+" key", "--json")
	clitest.Program(t, env, "why", "--key", clitest.Whisper+"-unknown")
	for _, command := range []string{"events", "events --state delivered", "dead list", "dead retry --dry-run", "retry --dry-run", "skip --dry-run", "replay --dry-run"} {
		clitest.Program(t, env, append(strings.Fields(command), "--key", clitest.Whisper+" key", "--json")...)
	}
	clitest.Program(t, env, "relay", "--dry-run")
	clitest.Program(t, env, "relay", "--dry-run", "--json")
	clitest.Program(t, env, "doctor", "--json")
	for i := range 20 {
		clitest.Program(t, env, "why", fmt.Sprint(i+1))
		clitest.Program(t, env, "why", fmt.Sprint(i+1), "--json")
	}
}

// TestS69_Guarantee10_NothingSecretIsShownInAnOutage: what cannot be reached, or
// refuses a login, or is written wrongly, does not quote its URL.
func TestS69_Guarantee10_NothingSecretIsShownInAnOutage(t *testing.T) {
	t.Parallel()
	server := testenv.StartNATS(t, testenv.NATSConfig{User: "app", Password: "right"})
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		d = withSecret(t, d)
		clitest.Must(t, d.Env(), "migrate", "up")
		clitest.Must(t, d.Env(), clitest.SecretEvent("orders", clitest.Whisper+" key", 1)...)
		closed := clitest.ClosedPort(t)
		for name, broker := range map[string]string{
			"broker down":            "nats://app:" + clitest.Canary + "@" + closed,
			"broker's password":      "nats://app:" + clitest.Canary + "@" + server.Addr(),
			"broker's token":         "nats://" + clitest.Canary + "@" + server.Addr(),
			"broker without streams": "nats://app:right@" + server.Addr(),
			"no folder":              "file:" + filepath.Join(t.TempDir(), "none", "out"),
		} {
			t.Run(name, func(t *testing.T) { // one after the other: relays share lanes
				for _, format := range []string{"text", "json"} {
					env := append(secretConfig(t, d, broker, format), "POSTRIDER_ADMIN__LISTEN=127.0.0.1:0")
					clitest.Exits(t, clitest.ExitFailed, env, "relay", "--once")
				}
				r := clitest.StartRelay(t, secretConfig(t, d, broker, "json"), "--log-format", "text")
				r.WaitFor(t, "health checks")
				clitest.Program(t, secretConfig(t, d, broker, "json"), "status", "--json")
				r.Stop()
			})
		}
		clitest.SilentOn(t, "a column", columnsOf(t, d))
	})
	for name, url := range map[string]string{
		"database down":        "postgres://app:" + clitest.Canary + "@" + clitest.ClosedPort(t) + "/d",
		"secret in the query":  "postgres://app@" + clitest.ClosedPort(t) + "/d?password=" + clitest.Canary,
		"bad port":             "postgres://app:" + clitest.Canary + "@h:port/d",
		"bad escape":           "postgres://app:%zz" + clitest.Canary + "@h/d",
		"unescaped":            "postgres://app:a/b?" + clitest.Canary + "@h/d",
		"bad option":           "postgres://app:" + clitest.Canary + "@h/d?sslmode=" + clitest.Canary,
		"unknown adapter":      "oracle://app:" + clitest.Canary + "@h/d?token=" + clitest.Canary,
		"no URL":               clitest.Canary,
		"keyword values":       "host=h password=" + clitest.Canary,
		"TLS without a server": "postgres://app:" + clitest.Canary + "@" + clitest.ClosedPort(t) + "/d?sslmode=require",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hurry(t, []string{"POSTRIDER_DATABASE=" + url, "POSTRIDER_BROKER=stdout:"})
		})
	}
	for name, url := range map[string]string{
		"broker's query":        "nats://app:" + clitest.Canary + "@h?token=" + clitest.Canary,
		"broker's bad option":   "nats://app:" + clitest.Canary + "@h?create_stream=maybe&" + clitest.Canary + "=1",
		"broker's bad escape":   "nats://app:%zz" + clitest.Canary + "@h",
		"broker's bad port":     "nats://app:" + clitest.Canary + "@h:port",
		"webhook's query":       "https://h/hook?sig=" + clitest.Canary,
		"webhook's other query": "https://h/hook?" + clitest.Canary + "=1&x=" + clitest.Canary,
		"no URL of a broker":    clitest.Canary,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := clitest.NewFileDB(t).Migrated(t)
			hurry(t, append(d.Env(), "POSTRIDER_BROKER="+url))
		})
	}
	t.Run("unknown table", func(t *testing.T) {
		t.Parallel()
		clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
			d = withSecret(t, d)
			d.CreateFile(t)
			hurry(t, append(d.Env(), "POSTRIDER_BROKER=stdout:"))
			clitest.Program(t, d.Env(), clitest.SecretEvent("orders", clitest.Whisper, 1)...)
		})
	})
	t.Run("refused by the table", func(t *testing.T) {
		t.Parallel()
		clitest.EachKindWith(t, "postgres mariadb", func(t *testing.T, d clitest.Database) {
			clitest.Must(t, d.Env(), "migrate", "up")
			d.Exec(t, "ALTER TABLE outbox RENAME TO theirs")
			d.Exec(t, "CREATE TABLE outbox (event_id varchar(3) CHECK (event_id = 'x'), topic text, key text, payload text)")
			clitest.Program(t, d.Env(), clitest.SecretEvent("orders", clitest.Whisper, 1)...)
			clitest.Program(t, d.Env(), clitest.SecretEvent("orders", strings.Repeat(clitest.Whisper, 200), 1)...)
			clitest.Program(t, append(d.Env(), "POSTRIDER_BROKER=stdout:"), "relay", "--once")
		})
	})
}

// Each client library words its errors in its own way, and a server may repeat what it was
// told: the mirror answers every login with that login.
func TestS69_Guarantee10_NoAdapterQuotesItsLogin(t *testing.T) {
	t.Parallel()
	mirror := clitest.Listen(t)
	go func() {
		for conn, err := mirror.Accept(); err == nil; conn, err = mirror.Accept() {
			go func() {
				defer conn.Close()
				_ = conn.SetDeadline(time.Now().Add(200 * time.Millisecond))
				_, _ = io.Copy(conn, conn)
			}()
		}
	}()
	for _, url := range []string{
		"amqp://LOGIN@HOST", "amqp10://LOGIN@HOST", "redis://LOGIN@HOST", "mqtt://LOGIN@HOST", "kafka://LOGIN@HOST?sasl=plain",
		"http://LOGIN@HOST/in?allow_private=true", "sql+postgres://LOGIN@HOST/d?apply=credit", "sql+mysql://LOGIN@HOST/d?apply=credit",
	} {
		scheme, _, _ := strings.Cut(url, ":")
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			d := clitest.NewFileDB(t).Migrated(t)
			clitest.Must(t, d.Env(), clitest.SecretEvent("orders", clitest.Whisper, 1)...)
			for _, host := range []string{testenv.UnusedAddr(t), mirror.Addr().String()} {
				env := append(d.Env(), "POSTRIDER_LOG__LEVEL=debug", "POSTRIDER_BROKER="+strings.NewReplacer("LOGIN", "app:"+clitest.Canary, "HOST", host).Replace(url))
				clitest.Must(t, env, "config", "check")
				r := clitest.StartRelay(t, env)
				r.WaitFor(t, "destination unavailable")
				_, metrics := clitest.Get(t, "http://"+clitest.AdminAddress(t, r)+"/metrics")
				_, progress := clitest.Get(t, "http://"+clitest.AdminAddress(t, r)+"/progressz")
				r.Stop()
				clitest.SilentOn(t, "a column or the admin address", metrics+progress+columnsOf(t, d))
			}
		})
	}
}

// hurry runs every command on what cannot work.
func hurry(t *testing.T, env []string) {
	t.Helper()
	env = append(env, "POSTRIDER_LOG__LEVEL=debug", "POSTRIDER_ADMIN__LISTEN=127.0.0.1:0")
	for _, args := range [][]string{
		{"config", "check"},
		{"config", "print"},
		{"migrate", "status"},
		{"status"},
		{"status", "--json"},
		{"why", "1"},
		{"events", "--key", clitest.Whisper},
		{"replay", "--key", clitest.Whisper},
		{"audit"},
		{"write", "--topic", "t", "--payload", clitest.Whisper},
		{"relay", "--once"},
	} {
		clitest.Program(t, env, args...)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	clitest.ProgramUntil(ctx, t, "", env, "relay")
}
