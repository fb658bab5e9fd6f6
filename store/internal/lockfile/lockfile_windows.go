package lockfile

import "os"

// create needs no lock. Go opens files without FILE_SHARE_DELETE, so an open file cannot be removed.
func create(name string) (*os.File, error) { return os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644) }

func removeUnlessHeld(name string) error { return os.Remove(name) }
