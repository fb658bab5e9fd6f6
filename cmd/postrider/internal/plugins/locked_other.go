//go:build !unix

package plugins

// isLocked is false on Windows, where a database cannot be removed while it is open.
func isLocked(string) bool { return false }
