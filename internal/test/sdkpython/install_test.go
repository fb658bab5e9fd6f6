//go:build unix

package sdkpython

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestInstallByPath_BuildsTheCommand(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	library, target := smallClone(t), t.TempDir()
	for name, c := range map[string]struct{ option, setting string }{
		"plain":    {"--no-compile", "PYTHONPATH="},
		"editable": {"--editable", "PYTHONPATH="},
		"target":   {"--target=" + target, "PYTHONPATH=" + target},
	} {
		bin := install(t, tools(t), c.option, library)
		const program = "import subprocess, postrider._process as p; subprocess.run([p.find_command()])"
		if got := run(t, bin, []string{"PATH=", c.setting}, "", filepath.Join(bin, "python3"), "-c", program); got != "built" {
			t.Errorf("%s: the command printed %q", name, got)
		}
	}
}

func TestInstallByPath_WithoutAWorkingGoInstallsTheLibrary(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	library := smallClone(t)
	for _, setting := range []string{"PATH=" + t.TempDir(), "GOFLAGS=-nosuchflag", "SKIP_POSTRIDER_COMMAND=1"} {
		bin := install(t, tools(t))
		pip(t, bin, []string{setting}, "install", library)
		checkLibrary(t, bin)
		if _, err := os.Stat(filepath.Join(bin, "postrider")); err == nil {
			t.Errorf("with %s, a command was installed", setting)
		}
	}
}

// smallClone returns the library's folder in a clone whose command only prints "built".
func smallClone(t *testing.T) string {
	t.Helper()
	clone := t.TempDir()
	library := filepath.Join(clone, "sdk", "python")
	testutil.Must(t, os.CopyFS(library, os.DirFS(inRepository(t, "sdk/python"))))
	testutil.Must(t, os.MkdirAll(filepath.Join(clone, "cmd", "postrider"), 0o700))
	for name, text := range map[string]string{
		"NOTICE":                "notice",
		"go.work":               "go 1.26\nuse ./cmd/postrider\n",
		"cmd/postrider/go.mod":  "module small\ngo 1.26\n",
		"cmd/postrider/main.go": `package main; import "os"; func main() { os.Stdout.WriteString("built") }`,
	} {
		testutil.Must(t, os.WriteFile(filepath.Join(clone, name), []byte(text), 0o600))
	}
	return library
}

// checkLibrary requires that an environment has the current library with its migrations.
func checkLibrary(t *testing.T, bin string) {
	t.Helper()
	const program = "import postrider.migrations as m; assert 'outbox_release' in m.tables(), m.tables()"
	run(t, bin, nil, "", filepath.Join(bin, "python3"), "-I", "-c", program)
}
