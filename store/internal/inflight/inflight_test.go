package inflight

import (
	"maps"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

func ids(numbers ...int64) (list []storeapi.RowID) {
	for _, n := range numbers {
		list = append(list, storeapi.IntID(n))
	}
	return list
}

func row(id int64, topic string) storeapi.Row {
	return storeapi.Row{Ref: storeapi.Ref{ID: storeapi.IntID(id)}, Key: storeapi.Key{Topic: topic}}
}

func TestAfter_ForgetsTheRowsThatAreNoLongerSkipped(t *testing.T) {
	first := Topics(nil).After(nil, []storeapi.Row{row(1, "a"), row(2, "b")})
	got := first.After(ids(2, 9), []storeapi.Row{row(3, "a")}, []storeapi.Row{row(4, "c")})
	want := Topics{storeapi.IntID(2): "b", storeapi.IntID(3): "a", storeapi.IntID(4): "c"}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestDivide_GivesEachTopicItsOwnRowsAndTheUnknownOnes(t *testing.T) {
	topics := Topics(nil).After(nil, []storeapi.Row{row(1, "a"), row(2, "b"), row(4, "a"), row(6, "a")})
	known, unknown := topics.Divide(ids(1, 2, 3, 4, 5))
	for topic, want := range map[string][]storeapi.RowID{"a": ids(1, 3, 4, 5), "b": ids(2, 3, 5), "c": ids(3, 5)} {
		if got := Merge(known[topic], unknown); !slices.Equal(got, want) {
			t.Errorf("topic %s: got %v, want %v", topic, got, want)
		}
	}
}
