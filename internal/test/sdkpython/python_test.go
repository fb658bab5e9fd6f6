//go:build unix

package sdkpython

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestPytest(t *testing.T) {
	t.Parallel()
	pytest(t, "not ("+variations+")")
}

func TestPytest_Variations(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	pytest(t, variations, "POSTRIDER_PYTEST_MYSQL="+testenv.MySQL(t).Database(t))
}

func TestPytest_OldestCelery(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	oldest := testenv.Cached(t, "sdk-python/celery-5.3/bin/celery")
	pytest(t, "celery and not ("+variations+")", "PYTHONPATH="+filepath.Dir(filepath.Dir(oldest)))
}

// variations selects the tests that repeat another with a different server or tool, and those with
// the mark full_tier. A test that needs MySQL or MariaDB must name it, in its name or its parameters.
// The vectors of names need no server.
const variations = "((mysql or mariadb) and not (test_vectors.py and test_names) and not (" + guardsOnMariaDB + "))" +
	" or (take_turns and not postgres-django and not sqlite-alembic) or full_tier"

// guardsOnMariaDB are no variations, because only that dialect enters some guards against a loss.
const guardsOnMariaDB = "test_inbox_guards.py or (pymysql-mariadb and (test_inbox.py or test_transactions.py)) or (swallow and deadlock)"

func pytest(t *testing.T, selection string, moreEnv ...string) {
	t.Helper()
	python := tools(t)
	env := []string{
		"POSTRIDER_PYTEST_COMMAND=" + testenv.Command(t),
		"POSTRIDER_PYTEST_POSTGRES=" + testenv.Postgres(t).Database(t),
		"POSTRIDER_PYTEST_MARIADB=" + testenv.MariaDB(t).Database(t),
		"POSTRIDER_PYTEST_MONGODB=" + mongotest.MigratedURL(t),
	}
	t.Log(run(t, inRepository(t, "sdk/python"), append(env, moreEnv...), "", python, "-m", "pytest", "-q", "--tb=short", "-k", selection, "--basetemp", t.TempDir()))
}

func TestWheels_WriteRelayAndConsumeInAnEmptyEnvironment(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	python, dir := tools(t), t.TempDir()
	binary, dist := testenv.Command(t), filepath.Join(dir, "dist")
	version := []string{"VERSION=1.2.3-0.20260102030405-0123456789ab+dirty"}
	wheels := strings.Split(strings.TrimSpace(run(t, dir, version, "", inRepository(t, "scripts/sdk-python.sh"), "package", dist, binary)), "\n")
	const stem = "postrider_outbox-1.2.3.dev20260102030405+g0123456789ab.dirty"
	if len(wheels) != 1 || !strings.HasPrefix(filepath.Base(wheels[0]), stem+"-py3-none-") {
		t.Fatalf("wheels: %q", wheels)
	}

	bin := install(t, python, wheels[0]+"[webhooks]")
	out := run(t, dir, []string{"PATH=" + bin}, "", filepath.Join(bin, "python3"), "-I", inRepository(t, "sdk/python/tests/installed.py"))
	if want := `True '\xe9 17' placed b'\xff\x00' ' \xe9'` + "\n"; out != want {
		t.Errorf("applied %q, want %q", out, want)
	}

	// A platform without a wheel gets the library from the source archive.
	checkLibrary(t, install(t, python, filepath.Join(dist, stem+".tar.gz")))
}

// The repository is made from the working tree, so that the test sees uncommitted changes.
func TestGitURL_InstallsTheLibraryWithoutDependencies(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	python, repository := tools(t), t.TempDir()
	if err := os.CopyFS(filepath.Join(repository, "sdk", "python"), os.DirFS(inRepository(t, "sdk/python"))); err != nil {
		t.Fatal(err)
	}
	git := []string{"GIT_CONFIG_GLOBAL=" + os.DevNull}
	run(t, repository, git, "", "git", "init", "-q")
	run(t, repository, git, "", "git", "add", ".")
	run(t, repository, git, "", "git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-qm", "test")

	bin := install(t, python, "git+file://"+repository+"#subdirectory=sdk/python")
	const check = `import importlib.metadata as m, postrider.migrations
postrider.Outbox()
print([(d.name, [(e.group, e.value) for e in d.entry_points]) for d in m.distributions()], "outbox" in postrider.migrations.tables())`
	out := run(t, bin, nil, "", filepath.Join(bin, "python3"), "-I", "-c", check)
	if want := "[('postrider-outbox', [('pytest11', 'postrider.testing')])] True\n"; out != want {
		t.Errorf("printed %q, want %q", out, want)
	}
}

// tools returns the Python that has the tools and the drivers.
func tools(t testing.TB) string {
	t.Helper()
	return testenv.Cached(t, "sdk-python/bin/python3")
}

// install makes an empty environment, installs into it without a network, and returns its folder of programs.
func install(t *testing.T, python string, requirements ...string) string {
	t.Helper()
	dir := t.TempDir()
	run(t, dir, nil, "", python, "-m", "venv", "--without-pip", dir)
	bin := filepath.Join(dir, "bin")
	if len(requirements) > 0 {
		pip(t, bin, nil, append([]string{"install"}, requirements...)...)
	}
	return bin
}

// pip runs pip without a network, for the environment whose folder of programs is bin.
func pip(t *testing.T, bin string, env []string, args ...string) {
	t.Helper()
	offline := []string{"PIP_NO_INDEX=1", "PIP_FIND_LINKS=" + testenv.Cached(t, "sdk-python/wheels"), "PIP_DISABLE_PIP_VERSION_CHECK=1"}
	options := []string{"-m", "pip", "--python", filepath.Join(bin, "python3"), "-q", "--no-cache-dir"}
	run(t, bin, append(offline, env...), "", tools(t), append(options, args...)...)
}

func inRepository(t testing.TB, name string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("..", "..", "..", name))
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// run returns the standard output of a program that must succeed.
func run(t testing.TB, dir string, env []string, input, program string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", filepath.Base(program), err, out, &stderr)
	}
	return string(out)
}
