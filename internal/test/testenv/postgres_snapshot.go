//go:build unix

package testenv

import (
	"os"
	"path/filepath"
)

// Snapshot copies the data of a stopped server, as a snapshot of its volume does.
// Restore, for a stopped server too, puts it back: the same server on the same
// timeline, at an earlier moment.
func (p *PG) Snapshot() (restore func()) {
	p.private().Helper()
	copied := filepath.Join(p.proc.dir, "snapshot")
	p.check("snapshot", copyFolder(p.data(), copied))
	return func() {
		p.private().Helper()
		p.check("restore", os.RemoveAll(p.data()))
		p.check("restore", os.Rename(copied, p.data()))
	}
}
