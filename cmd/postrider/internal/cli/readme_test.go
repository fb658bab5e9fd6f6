//go:build unix

package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/test/testenv"
)

// codeBlock returns the only code block of a page that contains the given text.
func codeBlock(t *testing.T, page, text string) string {
	t.Helper()
	var blocks []string
	for _, match := range regexp.MustCompile("(?s)```[a-z]*\n(.*?)```").FindAllStringSubmatch(shipped(t, page), -1) {
		if strings.Contains(match[1], text) {
			blocks = append(blocks, match[1])
		}
	}
	if len(blocks) != 1 {
		t.Fatalf("%s has %d code blocks with %q, want 1", page, len(blocks), text)
	}
	return blocks[0]
}

// paste runs a script in a shell in dir, with postrider on the path, and returns its output.
func paste(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	bin := t.TempDir()
	if err := os.Symlink(self, filepath.Join(bin, "postrider")); err != nil {
		t.Fatal(err)
	}
	shell := exec.CommandContext(t.Context(), "/bin/sh", "-e", "-c", script)
	shell.Dir = dir
	shell.Env = append([]string{"PATH=" + bin, "POSTRIDER_TEST_AS_PROGRAM=1", "POSTRIDER_ADMIN__LISTEN=127.0.0.1:0"}, env...)
	out, err := shell.CombinedOutput()
	if err != nil {
		t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return string(out)
}

func TestREADME_QuickStartWithoutServers(t *testing.T) {
	t.Parallel()
	contains(t, paste(t, t.TempDir(), codeBlock(t, "README.md", "postrider init")), `"payload":{"total": 42}`, "delivered 1 event")
}

func TestREADME_QuickStartWithPostgresAndNATS(t *testing.T) {
	t.Parallel()
	script := codeBlock(t, "docs/tutorial.md", "postrider relay --once")
	if n := strings.Count(script, "\n") + 2; n > 5 { // with the install and the export
		t.Errorf("a first event takes %d commands, want at most 5", n)
	}
	d, dir := newPG(t), t.TempDir()
	env := []string{"DATABASE_URL=" + d.url, "NATS_URL=" + testenv.StartNATS(t, testenv.NATSConfig{}).URL()}
	contains(t, paste(t, dir, script, env...), "delivered 1 event")
	contains(t, paste(t, dir, codeBlock(t, "docs/tutorial.md", "postrider status"), env...), "pending 0", "total")

	d.exec(t, "CREATE TABLE orders (id text, state text)")
	writer, err := pgx.Connect(t.Context(), d.url)
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close(t.Context())
	if _, err := writer.Exec(t.Context(), codeBlock(t, "README.md", "INSERT")); err != nil {
		t.Fatal(err)
	}
	contains(t, paste(t, dir, "postrider relay --once", env...), "delivered 1 event")
}
