// Package logqueue keeps a log's reader from stopping the program that writes it.
//
// Lines wait in a bounded queue, from which one goroutine writes them. A full queue drops its oldest
// lines, because the last ones say why a program has ended. A line that the output refuses is dropped too.
package logqueue

import (
	"bytes"
	"io"
	"sync"
	"time"
)

// maxBytes bounds the lines that wait.
const maxBytes = 1 << 20

// Queue is a writer that never blocks and never fails. It is safe for concurrent use.
type Queue struct {
	out io.Writer

	mu      sync.Mutex
	notice  func(dropped int) []byte
	lines   [][]byte
	bytes   int
	dropped int
	emptied chan struct{} // nil unless the goroutine runs
}

// New returns a queue for out. notice returns the line that stands in place of some dropped ones.
func New(out io.Writer, notice func(dropped int) []byte) *Queue {
	return &Queue{out: out, notice: notice}
}

// SetNotice replaces the function that New was given.
func (q *Queue) SetNotice(notice func(dropped int) []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.notice = notice
}

// Output returns the writer that New was given.
func (q *Queue) Output() io.Writer { return q.out }

// Write queues one line.
func (q *Queue) Write(line []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.lines) > 0 && q.bytes+len(line) > maxBytes {
		q.takeOldest()
		q.dropped++
	}
	q.lines = append(q.lines, bytes.Clone(line))
	q.bytes += len(line)
	if q.emptied == nil {
		q.emptied = make(chan struct{})
		go q.writeAll()
	}
	return len(line), nil
}

func (q *Queue) takeOldest() []byte {
	line := q.lines[0]
	q.lines[0] = nil
	q.lines = q.lines[1:]
	q.bytes -= len(line)
	return line
}

func (q *Queue) writeAll() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.lines) > 0 {
		line, dropped, notice := q.takeOldest(), q.dropped, q.notice
		q.mu.Unlock()
		if dropped > 0 {
			line = append(notice(dropped), line...)
		}
		_, err := q.out.Write(line)
		q.mu.Lock()
		if err == nil {
			q.dropped -= dropped
		} else {
			q.dropped++
		}
	}
	close(q.emptied)
	q.emptied = nil
}

// Flush waits until no line is left, but no longer than limit.
func (q *Queue) Flush(limit time.Duration) {
	q.mu.Lock()
	emptied := q.emptied
	q.mu.Unlock()
	if emptied == nil {
		return
	}
	select {
	case <-emptied:
	case <-time.After(limit):
	}
}
