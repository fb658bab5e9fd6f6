//go:build unix

package lockfile

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// create takes a shared lock. It waits only for the moment in which another process removes the file.
func create(name string) (*os.File, error) {
	file, err := os.OpenFile(name, os.O_RDONLY|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_SH); err != nil {
		_ = file.Close()
		_ = os.Remove(name)
		return nil, fmt.Errorf("lock %s: %w: %w", name, errors.ErrUnsupported, err)
	}
	return file, nil
}

func removeUnlessHeld(name string) error {
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close() //nolint:errcheck // nothing was written
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return err
	}
	return os.Remove(name)
}
