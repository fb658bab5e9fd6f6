package consumetest

import (
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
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
			start := func() clitest.Running {
				env := append(clitest.Database{URL: proxy.URL(t, u.String())}.Env(), "POSTRIDER_ADMIN__LISTEN=127.0.0.1:0")
				r := clitest.StartCommand(t, env, "consume", "--migrate", "--name", "billing", "--from", in.url, "--to", h.url)
				r.WaitFor(t, "waiting for the database")
				return r
			}
			start().MustStop(t)
			r := start()
			address := regexp.MustCompile(`http://127[\d.:]+`).FindString(r.Errors.String())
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
			r.MustStop(t)
		})
	}
}

func TestConsume_MigrateDoesNotWaitForAMistake(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"sqlite:" + filepath.Join(t.TempDir(), "absent", "app.db"), testenv.As(t, testenv.Postgres(t).Database(t), "nobody")} {
		clitest.Contains(t, clitest.Fails(t, clitest.Database{URL: text}.Env(), "consume", "--migrate", "--name", "billing", "--from", newInflow(t).url, "--to", "stdout:"), "connect")
	}
}

func TestStatus_SelectsOrNamesTheConsumerOfItsEnvironment(t *testing.T) {
	t.Parallel()
	env := append(clitest.NewFileDB(t).Migrated(t).Env(), "POSTRIDER_CONFIG="+consumerFile(t, "max_attempts: 3"))
	pod := append(slices.Clone(env), "POSTRIDER_CONSUMER=billing")
	clitest.Must(t, env, "migrate", "up", "--consumer", "billing")
	clitest.Must(t, pod, "write", "--topic", "orders", "--payload", "1") // to the application's outbox
	for _, command := range []string{"retry --all", "cancel --key k", "pause --topic t --dry-run", "operations show 1", "events --json --payload"} {
		clitest.Contains(t, clitest.Program(t, env, strings.Fields(command)...).Errors, "add --consumer billing")
	}
	clitest.Contains(t, clitest.Must(t, env, "status"), "pending 1")
	clitest.Contains(t, clitest.Must(t, pod, "status", "--consumer="), "pending 1")
	clitest.Contains(t, clitest.Exits(t, 0, pod, "status").Shown(), "pending 0", `consumer "billing"`)
}
