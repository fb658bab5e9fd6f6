package lease

import (
	"errors"
	"testing"

	"github.com/postrider/postrider/relay/driver"
)

func TestAttendance_TheBeatFollowsTheLastAttend(t *testing.T) {
	var a Attendance
	f := driver.Fence{Instance: "a", Epoch: 1}
	for i, c := range []struct {
		held bool
		err  error
		want int64
	}{{true, nil, 1}, {true, errors.New("broken"), 0}, {true, nil, 1}, {false, nil, 0}} {
		_, err := a.Attend(f, nil, func([]driver.Fence) (bool, []string, error) { return c.held, nil, c.err })
		if !errors.Is(err, c.err) {
			t.Errorf("step %d: %v", i, err)
		}
		_, _ = a.Renew(f, func(attends int64) ([]driver.Member, error) {
			if attends != c.want {
				t.Errorf("step %d: attends is %d", i, attends)
			}
			return []driver.Member{{Fence: f}}, nil
		})
	}
}

func TestAttendance_KeepsALeaseThatBeginsDuringARenewal(t *testing.T) {
	var a Attendance
	old, young := driver.Fence{Instance: "old"}, driver.Fence{Instance: "young"}
	_, _ = a.Renew(old, func(int64) ([]driver.Member, error) {
		_, err := a.Attend(young, nil, func([]driver.Fence) (bool, []string, error) { return true, nil, nil })
		return []driver.Member{{Fence: old}}, err
	})
	if ended := a.Ended(Locks{young: true}); len(ended) != 0 {
		t.Errorf("ended: %v", ended)
	}
}
