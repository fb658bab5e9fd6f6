//go:build unix

package plugins

import (
	"os"
	"syscall"
)

// isLocked reports whether another process has a lock on a part of a file, as SQLite has on the -shm
// file of each open database. Closing the file releases this process's own locks on it, so do not
// ask about a database that this process may use.
func isLocked(name string) bool {
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer f.Close() //nolint:errcheck // nothing was written
	lock := syscall.Flock_t{Type: syscall.F_WRLCK}
	err = syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &lock)
	return err == nil && lock.Type != syscall.F_UNLCK
}
