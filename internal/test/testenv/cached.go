//go:build unix

package testenv

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
)

// Cached returns the path of a file that "make deps" puts into the user's cache, and skips t
// where it is not there.
func Cached(t testing.TB, name string) string {
	t.Helper()
	tier.CI(t)
	NeverCache(t) // the caller runs a tool on files of the checkout
	if _, err := os.Stat(inCache(name)); err != nil {
		tier.Missing(t, name, `run "make deps"`)
	}
	preferCachedNode(t)
	return inCache(name)
}

// preferCachedNode puts the Node.js of "make deps" first in PATH, as scripts/versions.sh does. The
// native modules in the cache fit no other version. Parallel tests cannot use t.Setenv.
func preferCachedNode(t testing.TB) {
	t.Helper()
	first := inCache("nodejs", "path") + string(filepath.ListSeparator)
	if err := os.Setenv("PATH", first+strings.TrimPrefix(os.Getenv("PATH"), first)); err != nil {
		t.Fatal(err)
	}
}

// inCache returns a path in the folder that "make deps" fills.
func inCache(elements ...string) string {
	if dir := os.Getenv("POSTRIDER_TEST_CACHE"); dir != "" {
		return filepath.Join(dir, filepath.Join(elements...))
	}
	dir, _ := os.UserCacheDir() // without a home, nothing is found
	if os.Geteuid() == 0 {
		dir = "/var/cache" // root's database servers run as a user who cannot enter its home
	}
	return filepath.Join(dir, "postrider", filepath.Join(elements...))
}
