//go:build linux

package chaos

import (
	"bytes"
	"os"
	"os/exec"
	"testing"

	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

// postrider runs a command of the program to its end and returns what it
// printed.
func postrider(t testing.TB, args ...string) string {
	t.Helper()
	return commandOf(t, testenv.Command(t), args...)
}

// commandOf is postrider for any release's program.
func commandOf(t testing.TB, program string, args ...string) string {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), "POSTRIDER_ADMIN__LISTEN=off")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("postrider %v: %v\n%s%s", args[0], err, out, &stderr)
	}
	return string(out)
}
