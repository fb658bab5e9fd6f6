//go:build !linux

package sqlitefile

// openElsewhere cannot tell on this system.
func openElsewhere(string, bool) bool { return false }
