package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/internal/contract/passive"
	"github.com/postrider/postrider/internal/contract/stored/place"
	"github.com/postrider/postrider/relay"
)

// Broker appends events to one file, or writes them to a writer. It implements
// [relay.Broker] and the optional Destinationer and Checker. Safe for concurrent
// use; calls take turns.
type Broker struct {
	told

	cfg    Config
	closed atomic.Bool

	// turn is held by the call that writes. A channel, so that who waits for it
	// can stop waiting.
	turn chan struct{}
	log  *log // of a file; nil until the first call, and after Close
	buf  []byte
	ends []int // where the line of each event ends in buf
	torn bool  // the writer has half a line

	mu sync.Mutex // guards log against Close
}

type told = place.Told

var (
	_ relay.Broker        = (*Broker)(nil)
	_ relay.Destinationer = (*Broker)(nil)
	_ relay.Checker       = (*Broker)(nil)
)

var errClosed = errors.New("file broker: closed")

// New returns a broker. The file is opened by the first Publish or Check.
func New(cfg Config) (*Broker, error) {
	cfg.Mode = cmp.Or(cfg.Mode, 0o600)
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	return &Broker{told: place.Tell("file", ""), cfg: cfg, turn: make(chan struct{}, 1)}, nil
}

// Publish implements [relay.Broker]. The lines of a call are written at once and
// in slice order, which is also the order of each key. They are accepted or
// refused together, but for a writer that took a part of them.
func (b *Broker) Publish(ctx context.Context, events []relay.Event) []error {
	errs := make([]error, len(events))
	if len(events) == 0 {
		return errs
	}
	n, err := b.publish(ctx, events)
	if err == nil {
		return errs
	}
	if n == 0 {
		return keychain.FailAll(errs, err)
	}
	chains, heads := keychain.New(events[n:])
	for _, i := range heads {
		chains.Fail(errs[n:], i, err)
	}
	return errs
}

// publish returns how many events were accepted, and why not the others.
func (b *Broker) publish(ctx context.Context, events []relay.Event) (int, error) {
	if err := ctx.Err(); err != nil {
		return 0, fmt.Errorf("publish to file: %w", context.Cause(ctx))
	}
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return 0, fmt.Errorf("publish to file: %w", context.Cause(ctx))
	}
	if b.closed.Load() {
		return 0, relay.Unavailable(errClosed)
	}
	b.buf, b.ends = b.buf[:0], b.ends[:0]
	if b.torn {
		b.buf = append(b.buf, '\n')
	}
	for i := range events {
		b.buf = appendLine(b.buf, &events[i])
		b.ends = append(b.ends, len(b.buf))
	}
	defer b.shrink()
	if b.cfg.Writer != nil {
		return b.write()
	}
	return b.appendFile(len(events))
}

// write hands the lines to the writer. Lines that it took whole are accepted,
// also when it failed in a later one.
func (b *Broker) write() (int, error) {
	n, err := b.cfg.Writer.Write(b.buf)
	if err == nil {
		b.torn = false
		return len(b.ends), nil
	}
	if n > 0 {
		b.torn = b.buf[n-1] != '\n'
	}
	taken := 0
	for taken < len(b.ends) && b.ends[taken] <= n {
		taken++
	}
	return taken, relay.Unavailable(fmt.Errorf("write event: %w", err))
}

func (b *Broker) appendFile(n int) (int, error) {
	log, err := b.open()
	if err == nil {
		err = log.append(b.buf, !b.cfg.NoSync)
	}
	if err != nil {
		return 0, relay.Unavailable(relay.Hint(fmt.Errorf("append to file %s: %w", b.cfg.Path, err), hintFor(err)))
	}
	return n, nil
}

// open returns the file of the moment: one that was renamed or removed, as log
// rotation does, is left, and its path opened anew.
func (b *Broker) open() (*log, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed.Load() {
		return nil, errClosed
	}
	if b.log != nil && !b.log.current() {
		_ = b.log.close()
		b.log = nil
	}
	if b.log == nil {
		log, err := openLog(b.cfg.Path, b.cfg.Mode)
		if err != nil {
			return nil, err
		}
		b.log = log
	}
	return b.log, nil
}

// shrink lets go of a buffer that one large call has grown.
func (b *Broker) shrink() {
	if cap(b.buf) > 4<<20 {
		b.buf = nil
	}
}

// Destination implements [relay.Destinationer]: everything goes to the one file.
func (b *Broker) Destination(relay.Event) string {
	if b.cfg.Writer != nil {
		return "writer"
	}
	return b.cfg.Path
}

// Check implements [relay.Checker].
func (b *Broker) Check(ctx context.Context) ([]relay.Finding, error) {
	if b.cfg.Writer != nil {
		return []relay.Finding{{
			Problem: "events are only written to an output stream, so they are lost unless its reader stores them",
			Hint:    "stdout: is meant for trying Postrider; in production, use a broker that stores events",
		}}, nil
	}
	_, err := os.Stat(b.cfg.Path)
	if errors.Is(err, os.ErrNotExist) && passive.Is(ctx) {
		err = checkFolder(b.cfg.Path)
	} else {
		_, err = b.open()
	}
	if err != nil {
		return nil, relay.Unavailable(relay.Hint(fmt.Errorf("open file %s: %w", b.cfg.Path, err), hintFor(err)))
	}
	if b.cfg.NoSync {
		return []relay.Finding{{
			Problem: fmt.Sprintf("file %s is not synced: a crash of the machine loses accepted events", b.cfg.Path),
			Hint:    "leave the option sync at true",
		}}, nil
	}
	return nil, nil
}

// Close implements [relay.Broker]. A write that is under way fails or ends by
// itself; what it wrote in part is ended by the next writer.
func (b *Broker) Close(context.Context) error {
	if b.closed.Swap(true) {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.log != nil {
		err := b.log.close()
		b.log = nil
		return err
	}
	return nil
}

// log is an open file of whole lines.
type log struct {
	f    *os.File
	path string
}

// openLog opens or makes the file. A new one is entered in its folder durably:
// without the folder's sync a crash may lose a file whose content was synced.
func openLog(path string, mode os.FileMode) (*log, error) {
	_, missing := os.Stat(path)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, mode)
	if err != nil {
		return nil, unwrapPath(err)
	}
	if missing != nil {
		syncFolder(path)
	}
	return &log{f, path}, nil
}

// current reports whether the path still leads to the open file.
func (l *log) current() bool {
	here, err1 := os.Stat(l.path)
	open, err2 := l.f.Stat()
	return err1 == nil && err2 == nil && os.SameFile(here, open)
}

// append writes whole lines, or none.
func (l *log) append(lines []byte, sync bool) error {
	unlock, err := lock(l.f)
	if err != nil {
		return fmt.Errorf("lock: %w", err)
	}
	defer unlock()
	info, err := l.f.Stat()
	if err != nil {
		return unwrapPath(err)
	}
	size := info.Size()
	regular := info.Mode().IsRegular() // a pipe or a device has no end to go back to
	if regular {
		if err := l.endTornLine(size); err != nil {
			return err
		}
	}
	_, err = l.f.Write(lines)
	if err == nil && sync {
		if err = l.f.Sync(); errors.Is(err, syscall.EINVAL) && !regular {
			err = nil // what cannot be synced has taken it
		}
	}
	if err != nil && regular {
		// After a failed sync the pages may be marked clean although they are
		// not on the disk, so a second sync proves nothing: take the lines back
		// and write them again another time.
		if cut := l.f.Truncate(size); cut != nil {
			return errors.Join(unwrapPath(err), fmt.Errorf("cut back to the last whole line: %w", unwrapPath(cut)))
		}
	}
	return unwrapPath(err)
}

// endTornLine ends what a killed process, or a failure to cut back, has left
// without a newline, so that the next line stands by itself.
func (l *log) endTornLine(size int64) error {
	if size == 0 {
		return nil
	}
	var last [1]byte
	if _, err := l.f.ReadAt(last[:], size-1); err != nil {
		return unwrapPath(err)
	}
	if last[0] == '\n' {
		return nil
	}
	_, err := l.f.Write([]byte{'\n'})
	return unwrapPath(err)
}

func (l *log) close() error { return unwrapPath(l.f.Close()) }

// unwrapPath leaves the operation and the path out: the caller names the file.
func unwrapPath(err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return pe.Err
	}
	return err
}

func hintFor(err error) string {
	switch {
	case errors.Is(err, syscall.ENOSPC):
		return "make room on the disk; the relay waits"
	case errors.Is(err, fs.ErrPermission):
		return "give the relay's user the right to write the file"
	case errors.Is(err, fs.ErrNotExist):
		return "make the file's folder"
	}
	return ""
}
