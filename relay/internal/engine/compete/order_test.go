package compete

import (
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/judge"
)

// Retries go last. If the new events of failing keys came just before them, each round would be lost.
func TestFailedLast_NewEventsKeepTheirOrderOnceAnEventHasAScore(t *testing.T) {
	t.Parallel()
	d := &destinations.Destination{}
	var calls uint64
	event := func(id int64, key string) *buffer.Item {
		return &buffer.Item{Row: storeapi.Row{Ref: storeapi.Ref{ID: storeapi.IntID(id)}, Key: storeapi.Key{Topic: "orders", Key: key}}, Dest: d}
	}
	send := func(it *buffer.Item, kind judge.Kind) {
		calls++
		r, call := &judge.Result[destinations.EventRef]{ID: it.EventRef(), Kind: kind}, judge.Call{Began: calls - 1, Ended: calls, Now: time.Now(), Events: 1}
		if d.Judge.Observe(r, call); kind != judge.Accepted {
			d.Judge.Decide(r, call, false)
		}
	}
	order := func() (keys []string) {
		items := []*buffer.Item{event(100, "bad"), event(101, "good")}
		failedLast(items, time.Time{})
		for _, it := range items {
			keys = append(keys, it.Row.Key.Key)
		}
		return keys
	}

	poison := event(1, "bad")
	send(event(0, "good"), judge.Accepted)
	send(poison, judge.Ambiguous)
	if got, want := order(), []string{"good", "bad"}; !slices.Equal(got, want) {
		t.Errorf("without a score, the order is %v, want %v", got, want)
	}
	for id := range int64(10) {
		send(event(2+id, "good"), judge.Accepted)
	}
	send(poison, judge.Ambiguous)
	if got, want := order(), []string{"bad", "good"}; !slices.Equal(got, want) {
		t.Errorf("with a score, the order is %v, want %v", got, want)
	}
}
