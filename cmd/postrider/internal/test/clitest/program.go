//go:build unix

package clitest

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

	"github.com/postrider/postrider/broker/file"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// The exit codes that the manual promises.
const (
	ExitFine    = 0
	ExitFailed  = 1
	ExitMistake = 2
)

// Canary is in every password of these tests; shown must never have it.
const Canary = "c4nary-pa55word"

// SharedHeap keeps a relay in this process from limiting the memory of all tests.
const SharedHeap = "GOMEMLIMIT=off"

// Result is what a run of the program gave.
type Result struct {
	Code        int
	Out, Errors string
}

// Shown is everything that was printed.
func (r Result) Shown() string { return r.Out + r.Errors }

// Run runs the program in this process and returns its exit code.
func Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, env []string) int {
	return entry(ctx, args, stdin, stdout, stderr, env)
}

// Program runs the program in this process. It fails the test if a password was
// shown or an error has more than its line and its hint.
func Program(t *testing.T, env []string, args ...string) Result {
	t.Helper()
	return ProgramWith(t, "", env, args...)
}

// ProgramWith is Program with standard input.
func ProgramWith(t *testing.T, stdin string, env []string, args ...string) Result {
	t.Helper()
	return ProgramUntil(t.Context(), t, stdin, env, args...)
}

// ProgramUntil is ProgramWith, which stops when ctx ends.
func ProgramUntil(ctx context.Context, t *testing.T, stdin string, env []string, args ...string) Result {
	t.Helper()
	var out, errors testutil.Buffer
	env = append([]string{"POSTRIDER_ADMIN__LISTEN=127.0.0.1:0"}, env...)
	code := Run(ctx, args, strings.NewReader(stdin), &out, &errors, append(env, SharedHeap))
	r := Result{code, out.String(), errors.String()}
	SilentOn(t, "postrider "+strings.Join(args, " "), r.Shown())
	return r
}

// SilentOn fails the test if a text has a secret.
func SilentOn(t *testing.T, what, text string) {
	t.Helper()
	for _, secret := range []string{Canary, Whisper} {
		if at := strings.Index(text, secret); at >= 0 {
			t.Errorf("%s shows a secret:\n…%s…", what, text[max(0, at-200):min(at+100, len(text))])
		}
	}
}

// Exits runs the program, and ends the test unless it exits with code.
func Exits(t *testing.T, code int, env []string, args ...string) Result {
	t.Helper()
	r := Program(t, env, args...)
	if r.Code != code {
		t.Fatalf("postrider %s: exit %d, want %d\n%s", strings.Join(args, " "), r.Code, code, r.Shown())
	}
	return r
}

// Must runs a command that has to succeed, and returns its standard output.
func Must(t *testing.T, env []string, args ...string) string {
	t.Helper()
	return Exits(t, ExitFine, env, args...).Out
}

// Fails runs a command that has to exit with 1, and returns everything that it printed.
func Fails(t *testing.T, env []string, args ...string) string {
	t.Helper()
	return Exits(t, ExitFailed, env, args...).Shown()
}

// StartProcess runs the program as a process, and returns it with its standard error.
// The caller waits for the process. It is killed when the test ends.
func StartProcess(t *testing.T, env []string, args ...string) (*exec.Cmd, *bufio.Scanner) {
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

// Listen opens a loopback port until the test ends.
func Listen(t *testing.T) net.Listener {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	return listener
}

// ClosedPort returns a loopback address at which nothing listens.
func ClosedPort(t *testing.T) string {
	t.Helper()
	return testenv.UnusedAddr(t)
}

// WriteFile writes a file or ends the test.
func WriteFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// PutFile writes a file into dir and returns its path.
func PutFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	WriteFile(t, path, text)
	return path
}

// ReadFile reads a file or ends the test.
func ReadFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// DecodeJSON decodes text or ends the test.
func DecodeJSON(t *testing.T, text string, into any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
}

// Lines are the lines of a text without the empty ones.
func Lines(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
}

// Contains fails the test for each of wants that text lacks.
func Contains(t *testing.T, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in:\n%s", want, text)
		}
	}
}

// ReadLines returns the messages that the file broker wrote.
func ReadLines(t *testing.T, name string) (all []file.Line) {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	for _, line := range Lines(string(text)) {
		parsed, err := file.ParseLine([]byte(line))
		if err != nil {
			break // the last one is being written
		}
		all = append(all, parsed)
	}
	return all
}

// Complains runs the program and checks that it ends with one line of error, a
// hint and the exit code.
func Complains(t *testing.T, env []string, code int, wants []string, args ...string) {
	t.Helper()
	r := Exits(t, code, env, args...)
	errors := 0
	for _, line := range Lines(r.Errors) {
		if strings.HasPrefix(line, "error: ") {
			errors++
		}
	}
	if errors != 1 {
		t.Errorf("postrider %s: %d lines of error:\n%s", strings.Join(args, " "), errors, r.Errors)
	}
	Contains(t, r.Errors, wants...)
}
