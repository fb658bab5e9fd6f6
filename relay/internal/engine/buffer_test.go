package engine

import (
	"fmt"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/postrider/postrider/relay/internal/engine/state"
)

// The items of a fetch are allocated together and point to their queues. If a queue kept its
// sent items, each fetch of a long backlog would keep the one before it alive.
func TestBuffer_AQueueDoesNotKeepItsSentRowsAlive(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{})
	sent := weak.Make(buffered(p, "aaa")[0])
	p.buffer.Release(p.dispatcher.Batcher.Form(p.router.Topic("t").Dest.Outlet, time.Now()).Items)
	runtime.GC()
	want(t, "rows left", len(p.buffer.Items), 2)
	want(t, "the sent row is collected", sent.Value() == nil, true)
}

func TestBuffer_ListsItsIDsInOrderAndOnce(t *testing.T) {
	t.Parallel()
	b := wired(t, &stubStore{}).buffer
	for range 100 {
		for _, id := range []int{7, 3, 5} {
			it := &state.Item{Row: testRow(id, "k")}
			if b.Track(it); id == 5 {
				b.Release([]*state.Item{it})
			}
		}
	}
	want(t, "the list stays short", len(b.Listed) <= 2*len(b.Items)+b.DB.Batch+2, true)
	want(t, "ids", fmt.Sprint(b.IDs()), "[{0 3} {0 7}]")
}
