//go:build unix

package sqlite

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// TestMattn runs the tests in testdata/mattn, which use github.com/mattn/go-sqlite3. That
// driver is added to a copy of go.mod, so that applications that embed the relay do not get
// it as a requirement.
func TestMattn(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	testenv.NeverCache(t)
	if cgo, err := exec.Command("go", "env", "CGO_ENABLED").Output(); err != nil || strings.TrimSpace(string(cgo)) != "1" {
		tier.Missing(t, "cgo", "install a C compiler, and do not set CGO_ENABLED=0")
	}
	dir := t.TempDir()
	for _, name := range []string{"go.mod", "go.sum"} {
		base, err := os.ReadFile(filepath.Join("..", "..", name))
		must(t, err)
		more, err := os.ReadFile(filepath.Join("testdata", "mattn", name+".add"))
		must(t, err)
		if name == "go.mod" { // test the outbox module of this checkout, not the pinned one
			more = append(more, "\nreplace github.com/postrider/postrider/outbox => ./outbox\n"...)
		}
		must(t, os.WriteFile(filepath.Join(dir, name), append(base, more...), 0o600))
	}
	args := []string{"test", "-count=1", "-vet=off", "-modfile", filepath.Join(dir, "go.mod")}
	if _, err := os.Stat("/usr/include/sqlite3.h"); err == nil {
		args = append(args, "-tags", "libsqlite3") // compiling the bundled SQLite takes a minute
	}
	cmd := exec.CommandContext(t.Context(), "go", append(args, "./testdata/mattn")...)
	cmd.Env = append(os.Environ(), "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
