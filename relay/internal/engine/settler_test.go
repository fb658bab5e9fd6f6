package engine

import (
	"fmt"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
)

func TestSettler_KeepsRowsBufferedUntilTheirOutcomeCommits(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var written []string
		answer := errDown
		p := wired(t, &stubStore{settle: func(s storeapi.Settlement) error {
			written = append(written, fmt.Sprint(len(s.Delivered), len(s.Dead)))
			return answer
		}})
		items := buffered(p, "ab")
		p.settler.Deliver(items[0])
		p.settler.Add(items[1], buffer.Verdict{Death: &storeapi.Death{}}, nil)
		commit(p)
		want(t, "buffered after a failure", p.buffer.Len(), 2)
		answer = nil
		commit(p)
		want(t, "delivered and dead rows of each attempt", fmt.Sprint(written), "[1 1 1 1]")
		want(t, "buffered", p.buffer.Len(), 0)
		want(t, "idle", p.settler.Idle(), true)
	})
}

func TestHeldKeys_HoldsAllRowsOfAKeyInOneSettlement(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var marks []storeapi.Held
		p := wired(t, &stubStore{settle: func(s storeapi.Settlement) error {
			for _, m := range s.Marks {
				marks = append(marks, m.Held)
			}
			return nil
		}})
		head := buffered(p, "aaab")[0]
		p.heldKeys.Hold(p.buffer.Take(head.Dest, false, 0, 2, buffer.EventSet{}), head.Deferred(time.Second, errDown))
		want(t, "held before the commit", p.heldKeys.Has(head.Row.Key), true)
		commit(p)
		want(t, "marks", fmt.Sprint(marks), "[retry behind behind]")
		want(t, "held here after the commit", p.heldKeys.Has(head.Row.Key), false)
		want(t, "buffered", p.buffer.Len(), 1)
	})
}

func TestHeldKeys_ReadsAgainIfTheLaneWasAwayDuringTheRead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := wired(t, &stubStore{readKeys: func([]storeapi.Key) []storeapi.KeyRead {
			return []storeapi.KeyRead{{Rows: []storeapi.Row{testRow(1, "a")}}}
		}})
		p.registry.Check().BeginFetch()
		p.registry.Check().Fetched()
		p.heldKeys.RequestRead(storeapi.Key{Topic: "t", Key: "a"})
		p.heldKeys.Step(time.Now())
		p.heldKeys.LoseLanes(storeapi.AllLanes)
		finish(p)
		want(t, "buffered from the stale read", p.buffer.Len(), 0)
		p.heldKeys.Step(time.Now())
		finish(p)
		want(t, "buffered from the second read", p.buffer.Len(), 1)
	})
}

func TestKeyScan_StartsOverAfterAChangeInMidScan(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var pages []string
		p := wired(t, &stubStore{heldKeys: func(after storeapi.Key) ([]storeapi.Key, storeapi.Key) {
			if pages = append(pages, after.Key); after.Key == "" {
				return nil, storeapi.Key{Topic: "t", Key: "m"}
			}
			return nil, storeapi.Key{}
		}})
		for p.heldKeys.Busy() {
			p.heldKeys.Step(time.Now())
			if finish(p); len(pages) == 1 {
				p.poller.ReadAgain(cadence.Unblocked)
			}
		}
		want(t, "pages", fmt.Sprintf("%q", pages), `["" "m" "" "m"]`)
	})
}

// The race detector fails this test if a reset writes what the query's goroutine reads.
func TestKeyScan_AResetDropsThePageInFlight(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := wired(t, &stubStore{heldKeys: func(storeapi.Key) ([]storeapi.Key, storeapi.Key) {
			return []storeapi.Key{{Topic: "t", Key: "a"}}, storeapi.Key{}
		}})
		p.heldKeys.Step(time.Now())
		p.reset()
		finish(p)
		want(t, "has keys to read", p.heldKeys.Any(), false)
	})
}

func TestMaintenance_RunsOneTaskAtATime(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var tasks string
		due := 2
		p := wired(t, &stubStore{
			promote: func(limit int) int { n := min(due, 1); tasks, due = tasks+"p", due-n; return n * limit },
			keep:    func() storeapi.Kept { tasks += "k"; return storeapi.Kept{} },
		})
		p.maintenance.PromoteSoon()
		for now, i := time.Now(), 0; i < 6; i++ {
			p.maintenance.Step(now)
			p.maintenance.Step(now)
			want(t, "at most one task in flight", p.Loop.Running() <= 1, true)
			finish(p)
		}
		want(t, "promotions and housekeeping", tasks, "pppk")
	})
}
