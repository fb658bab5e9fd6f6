//go:build unix

package testenv

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// DumpInto makes a backup of one database with pg_dump and restores it into another, both
// given by their URLs.
func (p *PG) DumpInto(t testing.TB, from, to string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "backup")
	for _, args := range [][]string{
		{"pg_dump", "--format=custom", "--file", file, "--dbname", from},
		{"pg_restore", "--exit-on-error", "--dbname", to, file},
	} {
		if out, err := exec.CommandContext(t.Context(), filepath.Join(p.bin, args[0]), args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", args[0], err, out)
		}
	}
}
