//go:build !linux

package sqlite

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/lease"
	"github.com/postrider/postrider/store/internal/lockfile"
)

// directoryLocks holds one empty file for each lease, in the directory of the database file. Only
// Linux can lock single bytes of the directory itself.
type directoryLocks struct {
	mu     sync.Mutex
	closed bool
	files  lockfile.Set
	held   lease.Locks
}

// attend takes the lock of f, releases those of ended leases, and returns the instances of the
// watched relays whose locks are free.
func (d *directoryLocks) attend(database string, leases *lease.Attendance, f driver.Fence, watched []driver.Fence) (absent []string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, errClosed
	}
	database, err = filepath.EvalSymlinks(database)
	if err != nil { // Windows cannot resolve the paths of some volumes
		return nil, fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	prefix := database + "-relay-"
	if d.held == nil {
		d.files, d.held = lockfile.Set{}, lease.Locks{}
		lockfile.Sweep(prefix) // nobody watches a relay whose lease ended long ago
	}
	fileOf := func(f driver.Fence) string { return fmt.Sprintf("%s%016x", prefix, lease.Key(f)) }

	for _, ended := range leases.Ended(d.held) {
		d.files.Release(fileOf(ended))
		delete(d.held, ended)
	}
	err = d.files.Hold(fileOf(f))
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	if err != nil {
		return nil, err
	}
	d.held[f] = true
	for _, other := range watched {
		if lockfile.Free(fileOf(other)) {
			absent = append(absent, other.Instance)
		}
	}
	return absent, nil
}

// close releases all locks for good.
func (d *directoryLocks) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	for name := range d.files {
		d.files.Release(name)
	}
}
