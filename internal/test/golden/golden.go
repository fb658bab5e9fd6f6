// Package golden compares texts with their recorded copies. "go test -update" records them again.
package golden

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// Folder fails the test unless dir has exactly these files, by name.
func Folder(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	if *update {
		testutil.Must(t, os.RemoveAll(dir))
		testutil.Must(t, os.MkdirAll(dir, 0o755))
	}
	for name, text := range files {
		path, text := filepath.Join(dir, name), strings.TrimSpace(text)+"\n"
		if *update {
			testutil.Must(t, os.WriteFile(path, []byte(text), 0o644))
		}
		recorded, err := os.ReadFile(path)
		if err != nil || string(recorded) != text {
			t.Errorf("%s is out of date: run this test with -update, and review the difference", path)
		}
	}
	entries, err := os.ReadDir(dir)
	testutil.Must(t, err)
	for _, entry := range entries {
		if _, ok := files[entry.Name()]; !ok {
			t.Errorf("nothing produces %s", filepath.Join(dir, entry.Name()))
		}
	}
}
