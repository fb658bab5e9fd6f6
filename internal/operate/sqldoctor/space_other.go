//go:build !linux && !darwin

package sqldoctor

// spaceChecks is empty on a system without statfs.
var spaceChecks []check
