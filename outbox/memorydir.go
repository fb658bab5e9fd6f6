package outbox

import (
	"bytes"
	"io"
	"io/fs"
	"maps"
	"slices"
	"time"
)

// memoryDir is a flat, read-only file system of texts that were made in memory.
// testing/fstest has one, but a test package has no place in an application.
type memoryDir map[string][]byte

// Open implements [fs.FS].
func (d memoryDir) Open(name string) (fs.File, error) {
	if name == "." {
		return &openDir{entries: d.entries()}, nil
	}
	text, ok := d[name]
	if !ok || !fs.ValidPath(name) {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	return &openFile{Reader: bytes.NewReader(text), info: d.info(name)}, nil
}

func (d memoryDir) entries() []fs.DirEntry {
	entries := make([]fs.DirEntry, 0, len(d))
	for _, name := range slices.Sorted(maps.Keys(d)) {
		entries = append(entries, fs.FileInfoToDirEntry(d.info(name)))
	}
	return entries
}

func (d memoryDir) info(name string) fileInfo { return fileInfo{name, int64(len(d[name])), 0o444} }

// fileInfo describes a file, or the directory itself.
type fileInfo struct {
	name string
	size int64
	mode fs.FileMode
}

func (i fileInfo) Name() string       { return i.name }
func (i fileInfo) Size() int64        { return i.size }
func (i fileInfo) Mode() fs.FileMode  { return i.mode }
func (i fileInfo) ModTime() time.Time { return time.Time{} }
func (i fileInfo) IsDir() bool        { return i.mode.IsDir() }
func (i fileInfo) Sys() any           { return nil }

type openFile struct {
	*bytes.Reader
	info fileInfo
}

func (f *openFile) Stat() (fs.FileInfo, error) { return f.info, nil }
func (f *openFile) Close() error               { return nil }

type openDir struct{ entries []fs.DirEntry }

func (f *openDir) Stat() (fs.FileInfo, error) { return fileInfo{".", 0, fs.ModeDir | 0o555}, nil }
func (f *openDir) Close() error               { return nil }
func (f *openDir) Read([]byte) (int, error) {
	return 0, &fs.PathError{Op: "read", Path: ".", Err: fs.ErrInvalid}
}

// ReadDir implements [fs.ReadDirFile].
func (f *openDir) ReadDir(n int) ([]fs.DirEntry, error) {
	if n <= 0 {
		rest := f.entries
		f.entries = nil
		return rest, nil
	}
	if len(f.entries) == 0 {
		return nil, io.EOF
	}
	n = min(n, len(f.entries))
	page := f.entries[:n]
	f.entries = f.entries[n:]
	return page, nil
}
