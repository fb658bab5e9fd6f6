package sqlitefile

import (
	"os"
	"path/filepath"
	"syscall"
	"unsafe"

	"modernc.org/libc"
	sqlite3 "modernc.org/sqlite/lib"
)

// openElsewhere compares the process's descriptors with what modernc.org/sqlite has open.
//
// A library opens the database once per connection, but its shared-memory file (-shm) only
// once per process. Another library is therefore present if the database is open although
// ours does not list it, or if the shared-memory file is open more often than ours explains.
// With both, a file that ours does not list is no finding.
func openElsewhere(name string, both bool) (found bool) {
	name, err := filepath.EvalSymlinks(name) // the -shm file lies beside the real file
	if err != nil {
		return false
	}
	database, ok := identify(name)
	if !ok {
		return false
	}
	shm, hasShm := identify(name + "-shm")
	withOpenFiles(func(ours map[fileID]bool) {
		mapped, listed := ours[database]
		if both && !listed {
			return
		}
		open := descriptors()
		explained := 0
		if mapped {
			explained = 1
		}
		found = !listed && open[database] > 0 || hasShm && open[shm] > explained
	})
	return found
}

type fileID struct{ device, inode uint64 }

func identify(name string) (fileID, bool) {
	var st syscall.Stat_t
	err := syscall.Stat(name, &st)
	return fileID{uint64(st.Dev), st.Ino}, err == nil
}

// descriptors counts the process's descriptors by file.
func descriptors() map[fileID]int {
	const dir = "/proc/self/fd/"
	entries, _ := os.ReadDir(dir) // without /proc nothing is found
	open := map[fileID]int{}
	for _, e := range entries {
		if id, ok := identify(dir + e.Name()); ok {
			open[id]++
		}
	}
	return open
}

// withOpenFiles calls f with the databases that modernc.org/sqlite has open. The value
// says whether it has the shared-memory file open too. The library closes no file and opens
// no shared-memory file while f runs. f is not called if the list cannot be read.
//
// SQLite has no function that lists them. Its Unix VFS keeps them in a doubly linked list,
// which is reached here through the entry of an empty scratch database.
func withOpenFiles(f func(map[fileID]bool)) {
	scratch, err := os.CreateTemp("", "postrider-*.db")
	if err != nil {
		return
	}
	defer os.Remove(scratch.Name()) //nolint:errcheck // it is empty
	if scratch.Close() != nil {
		return
	}
	name, err := libc.CString(scratch.Name())
	if err != nil {
		return
	}
	tls := libc.NewTLS()
	defer tls.Close()
	defer libc.Xfree(tls, name)
	const pointerSize = int(unsafe.Sizeof(uintptr(0)))
	out := tls.Alloc(2 * pointerSize)
	defer tls.Free(2 * pointerSize)

	code := sqlite3.Xsqlite3_open_v2(tls, name, out, sqlite3.SQLITE_OPEN_READONLY, 0)
	db := *at[uintptr](out)
	defer sqlite3.Xsqlite3_close(tls, db)
	if code != sqlite3.SQLITE_OK || sqlite3.Xsqlite3_file_control(tls, db, 0, sqlite3.SQLITE_FCNTL_VFS_POINTER, out) != sqlite3.SQLITE_OK {
		return
	}
	if libc.GoString(at[sqlite3.Tsqlite3_vfs](*at[uintptr](out)).FzName) != "unix" {
		return // the files of another default VFS have another layout
	}
	if sqlite3.Xsqlite3_file_control(tls, db, 0, sqlite3.SQLITE_FCNTL_FILE_POINTER, out) != sqlite3.SQLITE_OK {
		return
	}
	entry := at[sqlite3.TunixFile](*at[uintptr](out)).FpInode
	if entry == 0 {
		return
	}

	mutex := sqlite3.Xsqlite3_mutex_alloc(tls, sqlite3.SQLITE_MUTEX_STATIC_VFS1) // guards the list
	sqlite3.Xsqlite3_mutex_enter(tls, mutex)
	defer sqlite3.Xsqlite3_mutex_leave(tls, mutex)
	for at[sqlite3.TunixInodeInfo](entry).FpPrev != 0 {
		entry = at[sqlite3.TunixInodeInfo](entry).FpPrev
	}
	ours := map[fileID]bool{}
	for entry != 0 {
		info := at[sqlite3.TunixInodeInfo](entry)
		ours[fileID{uint64(info.FfileId.Fdev), uint64(info.FfileId.Fino)}] = info.FpShmNode != 0
		entry = info.FpNext
	}
	f(ours)
}

// at converts an address in the library's memory, which Go's garbage collector does not manage.
func at[T any](address uintptr) *T { return *(**T)(unsafe.Pointer(&address)) }
