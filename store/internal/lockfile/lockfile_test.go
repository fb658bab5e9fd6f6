//go:build unix

package lockfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

func TestFree_OnlyOnceTheHolderHasEnded(t *testing.T) {
	for how, end := range map[string]func(Set, string){
		"released": Set.Release,
		"killed":   func(s Set, name string) { _ = s[name].Close() },
	} {
		held, name := Set{}, filepath.Join(t.TempDir(), "lock")
		testutil.Must(t, held.Hold(name))
		if Free(name) {
			t.Errorf("%s: free while it is held", how)
		}
		end(held, name)
		for look := range 2 {
			if !Free(name) {
				t.Errorf("%s: still held at look %d", how, look)
			}
		}
		if _, err := os.Stat(name); err == nil {
			t.Errorf("%s: the file is left", how)
		}
	}
}

func TestHold_ReplacesARemovedFile(t *testing.T) {
	held, name := Set{}, filepath.Join(t.TempDir(), "lock")
	defer held.Release(name)
	testutil.Must(t, held.Hold(name))
	testutil.Must(t, os.Remove(name))
	testutil.Must(t, held.Hold(name))
	if Free(name) {
		t.Error("free while it is held")
	}
}

func TestSweep_RemovesOnlyAbandonedLocks(t *testing.T) {
	held, base := Set{}, filepath.Join(t.TempDir(), "app.db")
	testutil.Must(t, held.Hold(base+"-relay-held"))
	defer held.Release(base + "-relay-held")
	for suffix, content := range map[string]string{"-relay-left": "", "-relay-notes": "text", "-wal": ""} {
		testutil.Must(t, os.WriteFile(base+suffix, []byte(content), 0o600))
	}
	Sweep(base + "-relay-")
	for suffix, stays := range map[string]bool{"-relay-held": true, "-relay-left": false, "-relay-notes": true, "-wal": true} {
		if _, err := os.Stat(base + suffix); (err == nil) != stays {
			t.Errorf("%s: want it to stay: %t, but got the error %v", suffix, stays, err)
		}
	}
}
