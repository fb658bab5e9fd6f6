package buffer

import (
	"fmt"
	"runtime"
	"testing"
	"weak"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

func TestBuffer_ListsItsIDsInOrderAndOnce(t *testing.T) {
	t.Parallel()
	b := &Buffer{batch: 8, items: map[storeapi.RowID]*Item{}}
	for range 100 {
		for _, id := range []int64{7, 3, 5} {
			it := &Item{Row: storeapi.Row{Ref: storeapi.Ref{ID: storeapi.IntID(id)}}}
			if b.Track(it); id == 5 {
				b.Release([]*Item{it})
			}
		}
	}
	if len(b.listed) > 2*b.Len()+b.batch+2 {
		t.Errorf("the list has grown to %d ids", len(b.listed))
	}
	if got := fmt.Sprint(b.ids()); got != "[{0 3} {0 7}]" {
		t.Errorf("the ids are %s", got)
	}
}

func TestBuffer_AWaitingRowKeepsNoPayloadOfItsFetch(t *testing.T) {
	t.Parallel()
	var b Buffer
	slab := []Item{{Row: storeapi.Row{Payload: make([]byte, 1<<20)}}, {}}
	payload := weak.Make(&slab[0].Row.Payload[0])
	b.Release([]*Item{&slab[0]})
	runtime.GC()
	if payload.Value() != nil {
		t.Error("the settled row's payload is not freed")
	}
	runtime.KeepAlive(&slab[1])
}
