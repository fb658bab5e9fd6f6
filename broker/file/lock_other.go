//go:build !unix

package file

import (
	"os"
	"path/filepath"
)

// lock does nothing: on this system let one relay write to a file.
func lock(*os.File) (unlock func(), err error) { return func() {}, nil }

// syncFolder does nothing: folders cannot be synced here.
func syncFolder(string) {}

// checkFolder returns an error unless the file's folder exists.
func checkFolder(path string) error {
	_, err := os.Stat(filepath.Dir(path))
	return err
}
