package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/cli/buildid"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// TestMain lets the test binary stand in for the program, so that tests of
// signals have a process of their own without a build.
func TestMain(m *testing.M) {
	if os.Getenv("POSTRIDER_TEST_AS_PROGRAM") != "" {
		os.Exit(Main("devel", ""))
	}
	os.Exit(leaktest.Run(m))
}

// canary is in every password of these tests; shown must never have it.
const canary = "c4nary-pa55word"

// sharedHeap keeps a relay in this process from limiting the memory of all tests.
const sharedHeap = "GOMEMLIMIT=off"

// result is what a run of the program gave.
type result struct {
	code        int
	out, errors string
}

// shown is everything that was printed.
func (r result) shown() string { return r.out + r.errors }

// run runs the program in this process and returns its exit code.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, env []string) int {
	return newApp(stdin, stdout, stderr, env, buildid.ID{Version: "devel"}).execute(ctx, args)
}

// program runs the program in this process. It fails the test if a password was
// shown or an error has more than its line and its hint.
func program(t *testing.T, env []string, args ...string) result {
	t.Helper()
	return programWith(t, "", env, args...)
}

func programWith(t *testing.T, stdin string, env []string, args ...string) result {
	t.Helper()
	return programUntil(t.Context(), t, stdin, env, args...)
}

func programUntil(ctx context.Context, t *testing.T, stdin string, env []string, args ...string) result {
	t.Helper()
	var out, errors testutil.Buffer
	env = append([]string{"POSTRIDER_ADMIN__LISTEN=127.0.0.1:0"}, env...)
	code := run(ctx, args, strings.NewReader(stdin), &out, &errors, append(env, sharedHeap))
	r := result{code, out.String(), errors.String()}
	silentOn(t, "postrider "+strings.Join(args, " "), r.shown())
	return r
}

// silentOn fails the test if a text has a secret.
func silentOn(t *testing.T, what, text string) {
	t.Helper()
	for _, secret := range []string{canary, whisper} {
		if at := strings.Index(text, secret); at >= 0 {
			t.Errorf("%s shows a secret:\n…%s…", what, text[max(0, at-200):min(at+100, len(text))])
		}
	}
}

// exits runs the program, and ends the test unless it exits with code.
func exits(t *testing.T, code int, env []string, args ...string) result {
	t.Helper()
	r := program(t, env, args...)
	if r.code != code {
		t.Fatalf("postrider %s: exit %d, want %d\n%s", strings.Join(args, " "), r.code, code, r.shown())
	}
	return r
}

// must runs a command that has to succeed, and returns its standard output.
func must(t *testing.T, env []string, args ...string) string {
	t.Helper()
	return exits(t, exitFine, env, args...).out
}

// fails runs a command that has to exit with 1, and returns everything that it printed.
func fails(t *testing.T, env []string, args ...string) string {
	t.Helper()
	return exits(t, exitFailed, env, args...).shown()
}

// startProcess runs the program as a process, and returns it with its standard error.
// The caller waits for the process. It is killed when the test ends.
func startProcess(t *testing.T, env []string, args ...string) (*exec.Cmd, *bufio.Scanner) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
	cmd.Env = append([]string{"POSTRIDER_TEST_AS_PROGRAM=1"}, env...)
	pipe, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill() }) //nolint:errcheck // it has usually ended
	return cmd, bufio.NewScanner(pipe)
}

// listen opens a loopback port until the test ends.
func listen(t *testing.T) net.Listener {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	return listener
}

// closedPort returns a loopback address at which nothing listens.
func closedPort(t *testing.T) string {
	t.Helper()
	return testenv.UnusedAddr(t)
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// putFile writes a file into dir and returns its path.
func putFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	writeFile(t, path, text)
	return path
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func decodeJSON(t *testing.T, text string, into any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
}

// lines are the lines of a text without the empty ones.
func lines(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
}

func contains(t *testing.T, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in:\n%s", want, text)
		}
	}
}
