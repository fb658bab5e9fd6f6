package compete

import (
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

func TestLeavesNone_SuspectsMoreBehindAnyLimitThatWasReached(t *testing.T) {
	t.Parallel()
	const limit, budget = 6, 100
	for _, c := range []struct {
		topics  string // a letter for each row
		payload int
		want    bool
	}{
		{"", 1, true},
		{"aaaaa", 1, true},
		{"aabb", 1, true},
		{"aaaaaa", 1, false},
		{"aaab", 1, false},
		{"aa", budget / 2, false},
	} {
		var rows []storeapi.Row
		for _, topic := range c.topics {
			rows = append(rows, storeapi.Row{Key: storeapi.Key{Topic: string(topic)}, Payload: make([]byte, c.payload)})
		}
		if got := leavesNone(rows, limit, budget); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
