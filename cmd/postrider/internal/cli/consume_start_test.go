package cli

import (
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestConsume_MigrateWaitsForTheDatabase(t *testing.T) {
	t.Parallel()
	for name, create := range map[string]func(*testing.T) string{
		"postgres": func(t *testing.T) string { return testenv.Postgres(t).Database(t) },
		"mariadb":  func(t *testing.T) string { tier.Full(t); return testenv.MariaDB(t).Database(t) },
		"mongodb":  func(t *testing.T) string { tier.Full(t); return testenv.MongoDB(t).Database(t) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u, err := url.Parse(create(t))
			testutil.Must(t, err)
			proxy, in, h := testenv.Proxy(t, u.Host), newInflow(t), newRecordingHandler(t, acceptAll)
			proxy.Refuse()
			in.send(t, "order-1", "k", "first")
			start := func() running {
				env := append(database{url: proxy.URL(t, u.String())}.env(), "POSTRIDER_ADMIN__LISTEN=127.0.0.1:0")
				r := startCommand(t, env, "consume", "--migrate", "--name", "billing", "--from", in.url, "--to", h.url)
				r.waitFor(t, "waiting for the database")
				return r
			}
			start().mustStop(t)
			r := start()
			address := regexp.MustCompile(`http://127[\d.:]+`).FindString(r.errors.String())
			for path, want := range map[string]int{"/healthz": http.StatusOK, "/readyz": http.StatusServiceUnavailable} {
				answer, err := http.Get(address + path)
				testutil.Must(t, err)
				testutil.Must(t, answer.Body.Close())
				if answer.StatusCode != want {
					t.Errorf("%s answers %d, want %d", path, answer.StatusCode, want)
				}
			}
			proxy.Resume()
			h.await(t, r, 1)[0].expect(t, "first")
			r.mustStop(t)
		})
	}
}

func TestConsume_MigrateDoesNotWaitForAMistake(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"sqlite:" + filepath.Join(t.TempDir(), "absent", "app.db"), testenv.As(t, testenv.Postgres(t).Database(t), "nobody")} {
		contains(t, fails(t, database{url: text}.env(), "consume", "--migrate", "--name", "billing", "--from", newInflow(t).url, "--to", "stdout:"), "connect")
	}
}

func TestStatus_SelectsOrNamesTheConsumerOfItsEnvironment(t *testing.T) {
	t.Parallel()
	env := append(newFileDB(t).migrated(t).env(), "POSTRIDER_CONFIG="+consumerFile(t, "max_attempts: 3"))
	pod := append(slices.Clone(env), "POSTRIDER_CONSUMER=billing")
	must(t, env, "migrate", "up", "--consumer", "billing")
	must(t, pod, "write", "--topic", "orders", "--payload", "1") // to the application's outbox
	for _, command := range []string{"status", "doctor", "events", "dead list"} {
		contains(t, program(t, env, strings.Fields(command)...).errors, "add --consumer billing")
	}
	contains(t, must(t, env, "status"), "pending 1")
	contains(t, must(t, pod, "status", "--consumer="), "pending 1")
	contains(t, exits(t, 0, pod, "status").shown(), "pending 0", `consumer "billing"`)
}
