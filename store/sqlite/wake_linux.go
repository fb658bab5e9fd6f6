package sqlite

import (
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

// watchLog tells of writes to the write-ahead log of a database, by any process, until stop is
// called. Writes that come while nobody receives are merged by the kernel and cost nothing
// here. The channel is nil where there is no watch to be had.
//
// inotify does not open the file. That matters: closing any descriptor of a file drops the
// locks that the process has on it.
func watchLog(database string) (written <-chan struct{}, stop func()) {
	database, err := filepath.EvalSymlinks(database) // the log lies beside the real file
	if err != nil {
		return nil, func() {}
	}
	fd, err := syscall.InotifyInit1(syscall.IN_CLOEXEC | syscall.IN_NONBLOCK)
	if err != nil {
		return nil, func() {}
	}
	if _, err := syscall.InotifyAddWatch(fd, database+"-wal", syscall.IN_MODIFY); err != nil {
		_ = syscall.Close(fd)
		return nil, func() {}
	}
	events := os.NewFile(uintptr(fd), "inotify")
	writes, stopped := make(chan struct{}), make(chan struct{})
	var reader sync.WaitGroup
	reader.Go(func() {
		buffer := make([]byte, 4096)
		for {
			if _, err := events.Read(buffer); err != nil {
				return
			}
			select {
			case writes <- struct{}{}:
			case <-stopped:
				return
			}
		}
	})
	return writes, func() {
		close(stopped)
		_ = events.Close()
		reader.Wait()
	}
}
