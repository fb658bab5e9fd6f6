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

// readmeBlocks returns the code blocks of one language in a section of the README.
func readmeBlocks(t *testing.T, section, language string, want int) (blocks []string) {
	t.Helper()
	_, text, _ := strings.Cut(shipped(t, "README.md"), "\n## "+section+"\n")
	text, _, _ = strings.Cut(text, "\n## ")
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(text, -1) {
		blocks = append(blocks, match[1])
	}
	if len(blocks) != want {
		t.Fatalf("the README's section %q has %d %s blocks, want %d", section, len(blocks), language, want)
	}
	return blocks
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
	contains(t, paste(t, t.TempDir(), readmeBlocks(t, "Quick start", "sh", 2)[0]), `"payload":{"total": 42}`, "delivered 1 event")
}

func TestREADME_QuickStartWithPostgresAndNATS(t *testing.T) {
	t.Parallel()
	script := readmeBlocks(t, "Quick start", "sh", 2)[1]
	if n := strings.Count(script, "\n") + 2; n > 5 { // with the install and the export
		t.Errorf("a first event takes %d commands, want at most 5", n)
	}
	d, dir := newPG(t), t.TempDir()
	env := []string{"DATABASE_URL=" + d.url, "NATS_URL=" + testenv.StartNATS(t, testenv.NATSConfig{}).URL()}
	contains(t, paste(t, dir, script, env...), "delivered 1 event")

	d.exec(t, "CREATE TABLE orders (id text, state text)")
	writer, err := pgx.Connect(t.Context(), d.url)
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close(t.Context())
	if _, err := writer.Exec(t.Context(), readmeBlocks(t, "Write events from your application", "sql", 1)[0]); err != nil {
		t.Fatal(err)
	}
	contains(t, paste(t, dir, "postrider relay --once", env...), "delivered 1 event")
}
