// Package lockfile shows other processes that this one is alive, by a file that it holds. The
// system releases the file however the process ends, and the next process to look removes it.
package lockfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Set is the files that one owner holds, by their names. It is not safe for concurrent use.
type Set map[string]*os.File

// Hold creates and holds a file. If the set has it already, Hold checks that the name still leads
// to it, and otherwise creates it again.
func (s Set) Hold(name string) error {
	// Another process can remove a new file before it is locked, so this takes a second round.
	for range 3 {
		if s.holds(name) {
			return nil
		}
		s.Release(name)
		file, err := create(name)
		if err != nil {
			return err
		}
		s[name] = file
	}
	return &fs.PathError{Op: "hold", Path: name, Err: errors.ErrUnsupported}
}

func (s Set) holds(name string) bool {
	opened, err := s[name].Stat() // an error for nil
	if err != nil {
		return false
	}
	named, err := os.Stat(name)
	return err == nil && os.SameFile(named, opened)
}

// Release gives up a file and removes it.
func (s Set) Release(name string) {
	if file, ok := s[name]; ok {
		_ = file.Close() // nothing was written
		_ = removeUnlessHeld(name)
		delete(s, name)
	}
}

// Free reports whether nobody holds a file, which it then removes. In doubt, the file is held.
func Free(name string) bool {
	err := removeUnlessHeld(name)
	return err == nil || errors.Is(err, fs.ErrNotExist)
}

// Sweep removes the empty files that nobody holds, and whose names begin with a prefix.
func Sweep(prefix string) {
	dir := filepath.Dir(prefix)
	entries, _ := os.ReadDir(dir) // a file that stays does no harm
	for _, entry := range entries {
		if !entry.Type().IsRegular() || !strings.HasPrefix(entry.Name(), filepath.Base(prefix)) {
			continue
		}
		if info, err := entry.Info(); err == nil && info.Size() == 0 {
			_ = removeUnlessHeld(filepath.Join(dir, entry.Name()))
		}
	}
}
