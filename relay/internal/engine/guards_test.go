package engine

import (
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
)

func TestSettler_WritesTheOutcomesThatDoNotFitOneSettlement(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const rows = 40_001
		settled, largest := map[storeapi.RowID]bool{}, 0
		p := wired(t, &stubStore{settle: func(s storeapi.Settlement) error {
			largest = max(largest, len(s.Delivered))
			for _, ref := range s.Delivered {
				settled[ref.ID] = true
			}
			return nil
		}})
		for _, it := range buffered(p, strings.Repeat("a", rows)) {
			p.settler.Deliver(it)
		}
		for !p.settler.Idle() {
			commit(p)
		}
		want(t, "rows of the largest settlement", largest, 4000)
		want(t, "settled rows", len(settled), rows)
		want(t, "buffered", p.buffer.Len(), 0)
	})
}

func TestHeldKeys_TakesNoRowWhileAnEarlierOneAwaitsItsMark(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := wired(t, &stubStore{
			readKeys: func([]storeapi.Key) []storeapi.KeyRead {
				return []storeapi.KeyRead{{Rows: []storeapi.Row{testRow(2, "a")}}}
			},
			settle: func(storeapi.Settlement) error { return nil },
		})
		p.registry.Check().BeginFetch()
		p.registry.Check().Fetched()
		p.heldKeys.RequestRead(storeapi.Key{Topic: "t", Key: "a"})
		p.heldKeys.Step(time.Now())
		p.heldKeys.MarkBehind(&buffer.Item{Row: testRow(1, "a")}) // it committed after the read's snapshot
		finish(p)
		want(t, "queued before the mark has committed", p.buffer.Queued(), 0)
		commit(p)
		p.heldKeys.Step(time.Now())
		finish(p)
		want(t, "queued from the next read", p.buffer.Queued(), 1)
	})
}
