//go:build unix

package testenv

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// artifact returns a folder whose contents are expensive to make and never change, such as a
// server's fresh data folder. The first caller fills it while the others wait.
//
// scripts/gotest.sh names a folder in POSTRIDER_TEST_RUN, through which all test binaries of a
// run share their artifacts. Without it, each test binary makes its own.
func artifact(name string, fill func(dir string) error) (string, error) {
	who, err := serverAccount()
	if err != nil {
		return "", err
	}
	base := os.Getenv("POSTRIDER_TEST_RUN")
	if base == "" || who.drop && !openToAll(base) {
		if base, err = home(); err != nil {
			return "", err
		}
	}
	return fillOnce(filepath.Join(base, name), func(dir string) error {
		if err := who.own(dir); err != nil {
			return err
		}
		return fill(dir)
	})
}

// fillOnce creates dir and has it filled, unless this or another process has done so.
func fillOnce(dir string, fill func(dir string) error) (string, error) {
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return "", err
	}
	lock, err := os.Create(dir + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close() //nolint:errcheck // nothing is written to it
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", err
	}
	if _, err := os.Stat(dir + ".done"); err == nil {
		return dir, nil
	}
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o755)); err != nil {
		return "", err
	}
	if err := fill(dir); err != nil {
		return "", err
	}
	return dir, os.WriteFile(dir+".done", nil, 0o600)
}
