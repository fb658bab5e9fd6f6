package consumer

import (
	"testing"

	"github.com/postrider/postrider/internal/receive/sourcelog"
)

func TestTrail_IsBoundedBehindAnUnfinishedMessage(t *testing.T) {
	var tr trail
	for n := range int64(10 * trailEvents) {
		tr.add(sourcelog.Place{Partition: "p", From: n + 1, Offset: n + 1}, "id")
	}
	if ids, next, gapEnd := tr.follow("p", 0); len(ids) != 0 || next != 0 || gapEnd != 1 || tr.events != trailEvents {
		t.Errorf("%d of %d ids up to %d, and a gap up to %d", len(ids), tr.events, next, gapEnd)
	}
	if ids, next, _ := tr.follow("p", 2); len(ids) != checkpointEvents || next != 2+checkpointEvents || tr.events != trailEvents-1 {
		t.Errorf("%d of %d ids up to %d", len(ids), tr.events, next)
	}
	if tr.prepare(sourcelog.Partition{Name: "p", Epoch: 7}) || tr.events != 0 {
		t.Errorf("%d ids of a former topic are left", tr.events)
	}
}
