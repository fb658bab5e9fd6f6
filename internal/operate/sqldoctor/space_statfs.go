//go:build linux || darwin

package sqldoctor

import (
	"context"
	"syscall"

	"github.com/postrider/postrider/internal/operate/doctor"
)

var spaceChecks = []check{{name: "space", run: func(e *exam, ctx context.Context) error { return sqliteSpace(ctx, e) }}}

// leastSpace is what the log needs for a settlement of usual events.
const leastSpace = 1 << 20

// sqliteSpace asks the file system, because on a full disk no relay can record its error.
// It reports less than 1 MiB of free space under a SQLite file, on Linux and macOS only.
func sqliteSpace(ctx context.Context, e *exam) error {
	var file string
	if err := e.DB.QueryRowContext(ctx, sqliteFile).Scan(&file); err != nil {
		return err
	}
	var disk syscall.Statfs_t
	if err := syscall.Statfs(file, &disk); err != nil {
		return err
	}
	free := disk.Bavail * uint64(disk.Bsize)
	if disk.Blocks > 0 && free < leastSpace {
		e.find(doctor.Action, "enlarge that disk or remove other files from it, but never the -wal or -shm file",
			"the disk of %s has %s of free space, and even a deletion needs some", file, bytes(int64(free)))
	}
	return nil
}
