//go:build !linux && !darwin

package sqlite

// freeSpace cannot tell on a system without statfs.
func freeSpace(string) (bytes uint64, known bool) { return 0, false }
