package relay

import (
	"fmt"
	"runtime"
	"testing"
	"time"
	"weak"
)

// The items of a fetch are allocated together and point to their queues. If a queue kept its
// sent items, each fetch of a long backlog would keep the one before it alive.
func TestBuffer_AQueueDoesNotKeepItsSentRowsAlive(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{})
	sent := weak.Make(buffered(p, "aaa")[0])
	p.buffer.release(p.dispatcher.batcher.form(p.router.topic("t").dest.outlet, time.Now()).items)
	runtime.GC()
	want(t, "rows left", len(p.buffer.items), 2)
	want(t, "the sent row is collected", sent.Value() == nil, true)
}

func TestBuffer_ListsItsIDsInOrderAndOnce(t *testing.T) {
	t.Parallel()
	b := wired(t, &stubStore{}).buffer
	for range 100 {
		for _, id := range []int{7, 3, 5} {
			it := &item{row: testRow(id, "k")}
			if b.track(it); id == 5 {
				b.release([]*item{it})
			}
		}
	}
	want(t, "the list stays short", len(b.listed) <= 2*len(b.items)+b.db.Batch+2, true)
	want(t, "ids", fmt.Sprint(b.ids()), "[{0 3} {0 7}]")
}
