package liveness

import (
	"testing"
	"time"
)

const lease = 10 * time.Second

func at(second int64) time.Time { return time.Unix(second, 0) }

func TestLook_CountsOnlyTheTimeThatItWatched(t *testing.T) {
	t.Parallel()
	d := New(lease)
	// Of the minute without a look, two renewal intervals count.
	for _, second := range []int64{0, 2, 62, 64, 66} {
		if dead, _ := d.Look([]Member{{Beat: 7}}, at(second)); (dead == 0) != (second == 66) {
			t.Errorf("after %d s: got index %d", second, dead)
		}
	}
}

func TestLook_BelievesTheDatabasesClockOnlyAtFirst(t *testing.T) {
	t.Parallel()
	d, silent := New(lease), Member{Instance: "b", Silent: 8 * time.Second}
	if dead, again := d.Look([]Member{silent}, at(0)); dead != -1 || !again.Equal(at(2)) {
		t.Errorf("got index %d and the next look at %d s, want -1 and 2 s", dead, again.Unix())
	}
	if dead, _ := d.Look([]Member{{Instance: "a"}, silent, {Instance: "c", Silent: time.Hour}}, at(2)); dead != 1 {
		t.Errorf("got index %d, want 1", dead)
	}
}

func TestWatched_OnlyAnUnbrokenAbsenceIsADeath(t *testing.T) {
	t.Parallel()
	for name, between := range map[string]func(*Detector, []Member){
		"unbroken":            func(*Detector, []Member) {},
		"it attends":          func(d *Detector, others []Member) { d.Watched(others, nil, at(1)) },
		"it renews":           func(_ *Detector, others []Member) { others[0].Beat++ },
		"this relay is blind": func(d *Detector, _ []Member) { d.Blinded(at(1)) },
	} {
		d, others := New(lease), []Member{{Instance: "a"}}
		d.Look(others, at(0))
		if !d.Watched(others, []string{"a"}, at(1)) || d.LooksAlive(others[0], at(1)) {
			t.Errorf("%s: the absence was not noticed", name)
		}
		between(d, others)
		d.Watched(others, []string{"a"}, at(2))
		if dead, _ := d.Look(others, at(2)); (dead == 0) != (name == "unbroken") {
			t.Errorf("%s: got index %d", name, dead)
		}
	}
}

func TestLook_TellsACrashFromAnOrderlyStop(t *testing.T) {
	t.Parallel()
	for vanishes, want := range map[int64]bool{2: false, 8: true} {
		d := New(lease)
		for second := range vanishes {
			d.Look([]Member{{HasLanes: true}}, at(second))
		}
		d.Look(nil, at(vanishes))
		if got := d.TakeCrash(); got != want {
			t.Errorf("the row vanished %d s after its last heartbeat: got crash %v", vanishes, got)
		}
	}
}

func TestMissed_IsACrashIfAPeerHasEvictedFirst(t *testing.T) {
	t.Parallel()
	dead, renewed := Member{Instance: "a", HasLanes: true}, Member{Instance: "a", HasLanes: true, Beat: 1}
	for name, next := range map[string][]Member{"evicted": nil, "renewed": {renewed}, "unchanged": {dead}} {
		d := New(lease)
		d.Look([]Member{dead}, at(0))
		d.Missed(dead)
		if index, _ := d.Look(next, at(0)); index != -1 || d.TakeCrash() != (name == "evicted") {
			t.Errorf("%s: got index %d, or the wrong verdict on a crash", name, index)
		}
	}
}

func TestEvicted_ReportsFreedLanesOnce(t *testing.T) {
	t.Parallel()
	for _, hasLanes := range []bool{false, true} {
		d := New(lease)
		d.Evicted(Member{HasLanes: hasLanes})
		for _, want := range []bool{hasLanes, false} {
			if crashed, inherits := d.TakeCrash(), d.TakeInheritance(); crashed != want || inherits != want {
				t.Errorf("lanes %v: got crash %v and inheritance %v, want %v", hasLanes, crashed, inherits, want)
			}
		}
	}
}
