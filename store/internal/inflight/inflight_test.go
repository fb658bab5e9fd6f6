package inflight

import (
	"maps"
	"slices"
	"testing"

	"github.com/postrider/postrider/relay"
)

func ids(numbers ...int64) (list []relay.RowID) {
	for _, n := range numbers {
		list = append(list, relay.IntID(n))
	}
	return list
}

func row(id int64, topic string) relay.Row {
	return relay.Row{Ref: relay.Ref{ID: relay.IntID(id)}, Key: relay.Key{Topic: topic}}
}

func TestAfter_ForgetsTheRowsThatAreNoLongerSkipped(t *testing.T) {
	first := Topics(nil).After(nil, []relay.Row{row(1, "a"), row(2, "b")})
	got := first.After(ids(2, 9), []relay.Row{row(3, "a")}, []relay.Row{row(4, "c")})
	want := Topics{relay.IntID(2): "b", relay.IntID(3): "a", relay.IntID(4): "c"}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestDivide_GivesEachTopicItsOwnRowsAndTheUnknownOnes(t *testing.T) {
	topics := Topics(nil).After(nil, []relay.Row{row(1, "a"), row(2, "b"), row(4, "a"), row(6, "a")})
	known, unknown := topics.Divide(ids(1, 2, 3, 4, 5))
	for topic, want := range map[string][]relay.RowID{"a": ids(1, 3, 4, 5), "b": ids(2, 3, 5), "c": ids(3, 5)} {
		if got := Merge(known[topic], unknown); !slices.Equal(got, want) {
			t.Errorf("topic %s: got %v, want %v", topic, got, want)
		}
	}
}
