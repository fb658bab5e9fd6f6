package switchover

import (
	"cmp"
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/relay/driver"
)

func (s *server) Data(context.Context) (string, error)          { return s.data, nil }
func (s *server) Value(context.Context, string) (string, error) { return strconv.Itoa(s.beat), nil }

func TestCheck_CountsOnlyWhatAFollowerHasBeyondItsCopies(t *testing.T) {
	for name, test := range map[string]struct {
		writable, follows bool
		own               int64 // events that only the old server has
		most, last        int64 // of the reported counts
	}{
		"a replica":                        {follows: true},
		"a replica with events of its own": {follows: true, own: 2, most: 2, last: 2},
		"a node of the same cluster":       {writable: true, follows: true, most: 5},
		"read-only and cut off":            {own: 2, most: 7, last: 7},
		"writable with a relay of its own": {writable: true, own: 2, most: 7, last: 7},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				blue, green := primary("blue"), primary("green")
				c := newClient(t, blue)
				blue.Writable, blue.pending, green.pending = test.writable, 5+test.own, 5
				c.point(green)
				var most, last int64
				for range 20 {
					r, err := c.CheckOutbox(t.Context(), Outbox{Pending: "outbox", Beat: "beat"})
					if err != nil {
						t.Fatal(err)
					}
					if r.Switchover != (driver.Switchover{}) {
						most, last = max(most, r.Left), r.Left
					}
					time.Sleep(Interval)
					if test.follows { // with a lag
						blue.beat, blue.pending = green.beat, green.pending+test.own
					} else if test.writable {
						blue.beat += 1000
					}
					green.beat++
				}
				if most != test.most || last != test.last {
					t.Errorf("reported up to %d events, and %d at last; want %d and %d", most, last, test.most, test.last)
				}
			})
		})
	}
}

func TestCheck_TellsARestartAtANewAddressByItsData(t *testing.T) {
	for name, test := range map[string]struct {
		data    string
		oldDown bool
		want    driver.Switchover
	}{
		"restart":  {"first", true, driver.Switchover{}},
		"clone":    {"first", false, driver.Switchover{From: "pod1", To: "pod2", Moved: true}},
		"failover": {"promoted", true, driver.Switchover{From: "pod1", To: "pod2", Moved: true, Left: -1}},
	} {
		t.Run(name, func(t *testing.T) {
			old, next := primary("pod1"), primary("pod2")
			old.data, next.data = "first", test.data
			c := newClient(t, old)
			old.down = test.oldDown
			c.point(next)
			c.expect(t, test.want, next)
		})
	}
}

func TestCheck_AHandoverWithinAClusterLeavesNothingBehind(t *testing.T) {
	group, log := Lineage{Cluster: "a", Synchronous: true}, Lineage{Cluster: "a", Written: 100}
	for name, test := range map[string]struct {
		old, next               Lineage
		down, shutDown, follows bool
		unchecked               time.Duration
		want                    int64 // the first count other than 0
	}{
		"a member of a group":          {old: group, next: group, follows: true},
		"a dead member":                {old: group, next: group, down: true},
		"a clone of the group":         {old: group, next: group, want: 5},
		"another group":                {old: group, next: Lineage{Cluster: "b", Synchronous: true}, down: true, want: -1},
		"a primary that has shut down": {old: log, next: Lineage{Cluster: "a", Replayed: 120}, down: true, shutDown: true},
		"a primary that has crashed":   {old: log, next: Lineage{Cluster: "a", Replayed: 120}, down: true, want: -1},
		"no check before the shutdown": {old: log, next: Lineage{Cluster: "a", Replayed: 120}, down: true, shutDown: true, unchecked: time.Hour, want: -1},
		"a standby promoted too early": {old: log, next: Lineage{Cluster: "a", Replayed: 80}, down: true, shutDown: true, want: -1},
	} {
		synctest.Test(t, func(t *testing.T) {
			blue, green := primary("blue"), primary("green")
			blue.Lineage, green.Lineage = test.old, test.next
			blue.Lineage.asked = time.Now().Add(-test.unchecked)
			c := newClient(t, blue)
			blue.down, blue.pending = test.down, 5
			if test.shutDown {
				c.NoteShutdown(blue.ID)
			}
			c.point(green)
			var left int64
			for range 20 {
				r, err := c.CheckOutbox(t.Context(), Outbox{Pending: "outbox", Beat: "beat"})
				if err != nil {
					t.Fatal(err)
				}
				left = cmp.Or(left, r.Left)
				time.Sleep(Interval)
				green.beat += 2
				if test.follows { // with a lag, so the two never show the same beat
					blue.beat = green.beat - 1
				}
			}
			if left != test.want || c.on != green {
				t.Errorf("%s: reported %d events and is on %s, want %d and green", name, left, c.on.Name, test.want)
			}
		})
	}
}
