//go:build !linux

package sqlite

import (
	"errors"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/lease"
)

// directoryLocks exist only on Linux.
type directoryLocks struct{}

func (*directoryLocks) attend(string, *lease.Attendance, relay.Fence, []relay.Fence) ([]string, error) {
	return nil, errors.ErrUnsupported
}

func (*directoryLocks) close() {}
