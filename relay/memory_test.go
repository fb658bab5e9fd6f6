package relay

import (
	"runtime"
	"testing"
	"weak"
)

func TestMemory_ARowThatWaitsKeepsNoPayloadOfItsFetch(t *testing.T) {
	t.Parallel()
	var p pump
	slab := []item{{row: Row{Payload: make([]byte, 1<<20)}}, {}}
	payload := weak.Make(&slab[0].row.Payload[0])
	p.release(&slab[0])
	runtime.GC()
	if payload.Value() != nil {
		t.Error("the payload of a settled row is still in memory")
	}
	runtime.KeepAlive(&slab[1])
}
