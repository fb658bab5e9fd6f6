package setupcmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
)

// initEnv returns an environment in which commands use a configuration file that does not exist yet.
func initEnv(t *testing.T, more ...string) (env []string, path string) {
	path = filepath.Join(t.TempDir(), "postrider.yaml")
	return append(more, "POSTRIDER_CONFIG="+path), path
}

// runSuggested runs the commands that init printed, and returns what the last one printed.
func runSuggested(t *testing.T, env []string, out string, want int) (last clitest.Result) {
	t.Helper()
	for _, line := range clitest.Lines(out) {
		if args, _ := clitest.ExampleArgs(line); strings.HasPrefix(line, "  postrider ") {
			if last = clitest.Program(t, env, args...); last.Code != clitest.ExitFine {
				t.Fatalf("%s: exit %d\n%s", line, last.Code, last.Shown())
			}
			want--
		}
	}
	if want != 0 {
		t.Fatalf("another number of commands was expected:\n%s", out)
	}
	return last
}

func configText(t *testing.T, path string) string {
	t.Helper()
	text := clitest.ReadFile(t, path)
	clitest.SilentOn(t, path, text)
	return text
}

func TestInit_TwoMoreCommandsDeliverAFirstEvent(t *testing.T) {
	t.Parallel()
	d, nats := clitest.NewPG(t), testenv.NATS(t)
	env, path := initEnv(t, "SHOP_DB="+d.URL)
	r := clitest.Program(t, env, "init", "--database", d.URL, "--broker", nats.URL())
	clitest.Contains(t, r.Errors, `warning: topic "hello"`, "--create-stream")
	if clitest.Contains(t, r.Out, "postrider migrate up"); clitest.Program(t, env, "migrate", "status").Code != clitest.ExitFailed {
		t.Error("init created tables without --migrate")
	}

	out := clitest.Must(t, env, "init", "--database", d.URL, "--broker", nats.URL(), "--migrate", "--create-stream", "--force")
	clitest.Contains(t, runSuggested(t, env, out, 2).Errors, "delivered 1 event\n")
	clitest.Contains(t, configText(t, path), "\n      create_stream: true")
}

func TestInit_SuggestsTheMigrationAndTheFile(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		d.CreateFile(t)
		env, path := []string{"SHOP_DB=" + d.URL}, filepath.Join(t.TempDir(), "my shop.yaml")
		out := clitest.Must(t, env, "init", "--database", d.URL, "--broker", "stdout:", "--prefix", "mine", "--config", path)
		clitest.Contains(t, runSuggested(t, env, out, 3).Out, `"payload":42`)
		d.Exec(t, "SELECT 1 FROM mine_delivered")
	})
}

func TestInit_UpgradesTheTablesOfAnotherTool(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		d.CreateFile(t)
		env, _ := initEnv(t, "SHOP_DB="+d.URL)
		args := []string{"init", "--database", d.URL, "--broker", "stdout:", "--migrate"}
		script := clitest.Must(t, d.Env(), "migrate", "print", "--format", "sql")
		d.Exec(t, script[:strings.LastIndex(script, "-- file: ")])
		clitest.Contains(t, runSuggested(t, env, clitest.Must(t, env, args...), 2).Out, `"payload":42`)
		clitest.Must(t, d.Env(), "migrate", "status")
		clitest.Contains(t, clitest.Must(t, env, append(args, "--force")...), "up to date")
	})
}

func TestInit_WritesNoSecret(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t)
	env, path := initEnv(t)
	broker := "nats://app:" + clitest.Canary + "@" + testenv.StartNATS(t, testenv.NATSConfig{}).Addr()
	out := clitest.Must(t, env, "init", "--database", d.URL, "--broker", "file:"+filepath.Join(t.TempDir(), "out"), "--migrate")
	if strings.Contains(out, "export") {
		t.Errorf("no URL has a secret:\n%s", out)
	}
	clitest.Contains(t, clitest.Must(t, env, "init", "--database", d.URL, "--broker", broker, "--force"), "not in the file", "export BROKER_URL=")
	clitest.Contains(t, configText(t, path), "url: ${BROKER_URL}")
	clitest.Complains(t, env, clitest.ExitMistake, []string{"BROKER_URL is not set"}, "config", "check")
	clitest.Must(t, append(env, "BROKER_URL="+broker), "config", "check")
}

func TestInit_ChangesNothingWhenItFails(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t)
	env, path := initEnv(t)
	closed := "app:" + clitest.Canary + "@" + testenv.UnusedAddr(t)
	for _, c := range []struct {
		code int
		want string
		args []string
	}{
		{clitest.ExitMistake, "--database is missing", []string{"--broker", "stdout:"}},
		{clitest.ExitMistake, "--broker stdout:", []string{"--database", d.URL, "--migrate"}},
		{clitest.ExitMistake, "only with a NATS broker", []string{"--database", d.URL, "--broker", "stdout:", "--create-stream", "--migrate"}},
		{clitest.ExitMistake, "there is no directory", []string{"--database", d.URL, "--broker", "stdout:", "--migrate", "--config", path + "/x/y"}},
		{clitest.ExitFailed, "pass --migrate", []string{"--database", d.URL, "--broker", "stdout:"}},
		{clitest.ExitFailed, `broker "default"`, []string{"--database", d.URL, "--broker", "nats://" + closed, "--migrate"}},
		{clitest.ExitFailed, `database "default"`, []string{"--database", "postgres://" + closed + "/d", "--broker", "stdout:"}},
	} {
		clitest.Complains(t, env, c.code, []string{c.want}, append([]string{"init"}, c.args...)...)
	}
	clitest.Complains(t, append(env, "POSTRIDER_BROKER=nats://"+closed), clitest.ExitMistake, []string{"?create_stream=true"}, "init", "--database", d.URL, "--create-stream")
	if _, err := os.Stat(path); err == nil {
		t.Error("a failed init wrote the file")
	}

	for _, name := range []string{strings.TrimSuffix(path, "aml") + "ml", path} {
		clitest.WriteFile(t, name, "not: [yaml")
		clitest.Complains(t, env, clitest.ExitMistake, []string{name + " already exists", "--force"}, "init", "--database", d.URL, "--broker", "stdout:", "--migrate")
	}
	if _, err := os.Stat(d.File()); err == nil || configText(t, path) != "not: [yaml" {
		t.Error("a failed init created the database or changed the file")
	}
	clitest.Must(t, env, "init", "--database", d.URL, "--broker", "stdout:", "--migrate", "--force")
	clitest.Must(t, env, "config", "check")
}

func TestInit_WritesAListOfServersThatHasNoSecret(t *testing.T) {
	t.Parallel()
	env, path := initEnv(t)
	host := strings.TrimPrefix(testenv.StartNATS(t, testenv.NATSConfig{}).URL(), "nats://")
	clitest.Must(t, env, "init", "--database", "sqlite:"+filepath.Join(t.TempDir(), "app.db"), "--migrate",
		"--broker", fmt.Sprintf("NATS://%s, nats://%[1]s/", host))
	clitest.Contains(t, configText(t, path), "nats://"+host+","+host)
}
