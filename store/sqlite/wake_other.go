//go:build !linux

package sqlite

// watchLog tells of nothing here: the bell has its timer alone.
func watchLog(string) (written <-chan struct{}, stop func()) { return nil, func() {} }
