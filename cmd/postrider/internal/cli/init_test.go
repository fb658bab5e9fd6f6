package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
)

// initEnv returns an environment in which commands use a configuration file that does not exist yet.
func initEnv(t *testing.T, more ...string) (env []string, path string) {
	path = filepath.Join(t.TempDir(), "postrider.yaml")
	return append(more, "POSTRIDER_CONFIG="+path), path
}

// runSuggested runs the commands that init printed, and returns what the last one printed.
func runSuggested(t *testing.T, env []string, out string, want int) (last result) {
	t.Helper()
	for _, line := range lines(out) {
		if args, _ := exampleArgs(line); strings.HasPrefix(line, "  postrider ") {
			if last = program(t, env, args...); last.code != exitFine {
				t.Fatalf("%s: exit %d\n%s", line, last.code, last.shown())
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
	text := readFile(t, path)
	silentOn(t, path, text)
	return text
}

func TestInit_TwoMoreCommandsDeliverAFirstEvent(t *testing.T) {
	t.Parallel()
	d, nats := newPG(t), testenv.NATS(t)
	env, path := initEnv(t, "SHOP_DB="+d.url)
	r := program(t, env, "init", "--database", d.url, "--broker", nats.URL())
	contains(t, r.errors, `warning: topic "hello"`, "--create-stream")
	if contains(t, r.out, "postrider migrate up"); program(t, env, "migrate", "status").code != exitFailed {
		t.Error("init created tables without --migrate")
	}

	out := must(t, env, "init", "--database", d.url, "--broker", nats.URL(), "--migrate", "--create-stream", "--force")
	contains(t, runSuggested(t, env, out, 2).errors, "delivered 1 event\n")
	contains(t, configText(t, path), "\n      create_stream: true")
}

func TestInit_SuggestsTheMigrationAndTheFile(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		d.createFile(t)
		env, path := []string{"SHOP_DB=" + d.url}, filepath.Join(t.TempDir(), "my shop.yaml")
		out := must(t, env, "init", "--database", d.url, "--broker", "stdout:", "--prefix", "mine", "--config", path)
		contains(t, runSuggested(t, env, out, 3).out, "world")
		d.exec(t, "SELECT 1 FROM mine_delivered")
	})
}

func TestInit_UpgradesTheTablesOfAnotherTool(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		d.createFile(t)
		env, _ := initEnv(t, "SHOP_DB="+d.url)
		args := []string{"init", "--database", d.url, "--broker", "stdout:", "--migrate"}
		script := must(t, d.env(), "migrate", "print", "--format", "sql")
		d.exec(t, script[:strings.LastIndex(script, "-- file: ")])
		contains(t, runSuggested(t, env, must(t, env, args...), 2).out, "world")
		must(t, d.env(), "migrate", "status")
		contains(t, must(t, env, append(args, "--force")...), "up to date")
	})
}

func TestInit_WritesNoSecret(t *testing.T) {
	t.Parallel()
	d := newFileDB(t)
	env, path := initEnv(t)
	broker := "nats://app:" + canary + "@" + testenv.StartNATS(t, testenv.NATSConfig{}).Addr()
	out := must(t, env, "init", "--database", d.url, "--broker", "file:"+filepath.Join(t.TempDir(), "out"), "--migrate")
	if strings.Contains(out, "export") {
		t.Errorf("no URL has a secret:\n%s", out)
	}
	contains(t, must(t, env, "init", "--database", d.url, "--broker", broker, "--force"), "not in the file", "export BROKER_URL=")
	contains(t, configText(t, path), "url: ${BROKER_URL}")
	complains(t, env, exitMistake, []string{"BROKER_URL is not set"}, "config", "check")
	must(t, append(env, "BROKER_URL="+broker), "config", "check")
}

func TestInit_ChangesNothingWhenItFails(t *testing.T) {
	t.Parallel()
	d := newFileDB(t)
	env, path := initEnv(t)
	const closed = "app:" + canary + "@127.0.0.1:1"
	for _, c := range []struct {
		code int
		want string
		args []string
	}{
		{exitMistake, "--database is missing", []string{"--broker", "stdout:"}},
		{exitMistake, "--broker stdout:", []string{"--database", d.url, "--migrate"}},
		{exitMistake, "only with a NATS broker", []string{"--database", d.url, "--broker", "stdout:", "--create-stream", "--migrate"}},
		{exitMistake, "there is no directory", []string{"--database", d.url, "--broker", "stdout:", "--migrate", "--config", path + "/x/y"}},
		{exitFailed, "pass --migrate", []string{"--database", d.url, "--broker", "stdout:"}},
		{exitFailed, `broker "default"`, []string{"--database", d.url, "--broker", "nats://" + closed, "--migrate"}},
		{exitFailed, `database "default"`, []string{"--database", "postgres://" + closed + "/d", "--broker", "stdout:"}},
	} {
		complains(t, env, c.code, []string{c.want}, append([]string{"init"}, c.args...)...)
	}
	complains(t, append(env, "POSTRIDER_BROKER=nats://"+closed), exitMistake, []string{"?create_stream=true"}, "init", "--database", d.url, "--create-stream")
	if _, err := os.Stat(path); err == nil {
		t.Error("a failed init wrote the file")
	}

	for _, name := range []string{strings.TrimSuffix(path, "aml") + "ml", path} {
		writeFile(t, name, "not: [yaml")
		complains(t, env, exitMistake, []string{name + " already exists", "--force"}, "init", "--database", d.url, "--broker", "stdout:", "--migrate")
	}
	if _, err := os.Stat(d.file()); err == nil || configText(t, path) != "not: [yaml" {
		t.Error("a failed init created the database or changed the file")
	}
	must(t, env, "init", "--database", d.url, "--broker", "stdout:", "--migrate", "--force")
	must(t, env, "config", "check")
}
