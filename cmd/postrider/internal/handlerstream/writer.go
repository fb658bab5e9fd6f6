package handlerstream

import (
	"io"
	"runtime"
	"sync"
)

// keptBytes is the largest buffer that is used again.
const keptBytes = 1 << 20

// writer writes the relay's frames. It is safe for concurrent use.
//
// A call must be able to time out while the application reads nothing, and half a frame cannot be
// taken back. So calls only queue their frames, and one goroutine writes all that have gathered.
// The concurrency bounds the queue.
type writer struct {
	writing sync.Mutex
	out     io.Writer

	mu     sync.Mutex
	queued []byte
	wake   chan struct{}
}

func newWriter(out io.Writer) *writer { return &writer{out: out, wake: make(chan struct{}, 1)} }

// queue copies a frame, and does not block.
func (w *writer) queue(head, body []byte) {
	w.mu.Lock()
	first := len(w.queued) == 0
	w.queued = appendFrame(w.queued, head, body)
	w.mu.Unlock()
	if first {
		w.wake <- struct{}{} // it is empty, because run takes the signal before the frames
	}
}

// run writes the queued frames until ended is closed or a write fails.
func (w *writer) run(ended <-chan struct{}) {
	var frames []byte
	for {
		select {
		case <-w.wake:
		case <-ended:
			return
		}
		runtime.Gosched() // the calls that are ready to run join this write
		w.mu.Lock()
		frames, w.queued = w.queued, frames[:0]
		w.mu.Unlock()
		if w.write(frames) != nil {
			return
		}
		if cap(frames) > keptBytes {
			frames = nil
		}
	}
}

// Write sends what the command would otherwise print. It waits for the pipe, because the broker
// "stdout:" takes its return for a delivery.
func (w *writer) Write(text []byte) (int, error) {
	if err := w.write(appendFrame(nil, []byte(`{"kind":"output"}`), text)); err != nil {
		return 0, err
	}
	return len(text), nil
}

func (w *writer) write(frames []byte) error {
	w.writing.Lock()
	defer w.writing.Unlock()
	_, err := w.out.Write(frames)
	return err
}
