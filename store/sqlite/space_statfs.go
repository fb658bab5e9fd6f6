//go:build linux || darwin

package sqlite

import (
	"os"
	"syscall"
)

// freeSpace returns how many bytes this process can add to the disk of a file.
func freeSpace(file string) (bytes uint64, known bool) {
	var disk syscall.Statfs_t
	if err := syscall.Statfs(file, &disk); err != nil || disk.Blocks == 0 {
		return 0, false
	}
	blocks := disk.Bavail
	if os.Geteuid() == 0 { // root may use the reserved blocks
		blocks = disk.Bfree
	}
	return blocks * uint64(disk.Bsize), true
}
