package sqlite

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/lease"
)

// F_OFD_GETLK and F_OFD_SETLK, which package syscall lacks. They are the same on all architectures.
const (
	getLock = 36
	setLock = 37
)

// directoryLocks holds one read lock for each lease, on one byte of the directory of the
// database file. The locks belong to the open file description, so they end with the process
// or with close, and other stores in the same process see them too.
//
// The database file itself must never be opened here: closing any descriptor of it would drop
// the locks that SQLite has on it.
type directoryLocks struct {
	mu     sync.Mutex
	closed bool
	dir    *os.File // nil until the first use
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
	if err := d.open(database); err != nil {
		return nil, err
	}
	for _, ended := range leases.Ended(d.held) {
		if _, err := d.control(setLock, syscall.F_UNLCK, ended); err != nil {
			return nil, err
		}
		delete(d.held, ended)
	}
	if _, err := d.control(setLock, syscall.F_RDLCK, f); err != nil {
		return nil, err
	}
	d.held[f] = true
	for _, other := range watched {
		obstacle, err := d.control(getLock, syscall.F_WRLCK, other)
		if err != nil {
			return nil, err
		}
		if obstacle == syscall.F_UNLCK {
			absent = append(absent, other.Instance)
		}
	}
	return absent, nil
}

// open opens the directory, and does so again when the file's name leads to another one.
func (d *directoryLocks) open(database string) error {
	database, err := filepath.EvalSymlinks(database)
	if err != nil {
		return err
	}
	name := filepath.Dir(database)
	named, err := os.Stat(name)
	if err != nil {
		return err
	}
	if d.dir != nil {
		if opened, err := d.dir.Stat(); err == nil && os.SameFile(named, opened) {
			return nil
		}
		d.release()
	}
	dir, err := os.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	if err != nil {
		return err
	}
	d.dir, d.held = dir, lease.Locks{}
	return nil
}

// control runs a command on the byte of a lease. After getLock, the result is the kind of
// another descriptor's lock on it.
func (d *directoryLocks) control(command int, kind int16, f driver.Fence) (int16, error) {
	lock := syscall.Flock_t{Type: kind, Start: lease.Key(f), Len: 1}
	if err := syscall.FcntlFlock(d.dir.Fd(), command, &lock); err != nil {
		// Read locks never conflict, so the kernel or the file system has no such locks.
		return 0, fmt.Errorf("lock on the directory: %w: %w", errors.ErrUnsupported, err)
	}
	return lock.Type, nil
}

func (d *directoryLocks) release() {
	if d.dir != nil {
		d.dir.Close() //nolint:errcheck // nothing was written
		d.dir, d.held = nil, nil
	}
}

// close releases all locks for good.
func (d *directoryLocks) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	d.release()
}
