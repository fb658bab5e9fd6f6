package lease

import (
	"errors"
	"testing"

	"github.com/postrider/postrider/relay"
)

func TestAttendance_TheBeatFollowsTheLastAttend(t *testing.T) {
	var a Attendance
	f := relay.Fence{Instance: "a", Epoch: 1}
	for i, c := range []struct {
		held bool
		err  error
		want int64
	}{{true, nil, 1}, {true, errors.New("broken"), 0}, {true, nil, 1}, {false, nil, 0}} {
		_, err := a.Attend(f, nil, func([]relay.Fence) (bool, []string, error) { return c.held, nil, c.err })
		if !errors.Is(err, c.err) {
			t.Errorf("step %d: %v", i, err)
		}
		_, _ = a.Renew(f, func(attends int64) ([]relay.Member, error) {
			if attends != c.want {
				t.Errorf("step %d: attends is %d", i, attends)
			}
			return []relay.Member{{Fence: f}}, nil
		})
	}
}

func TestAttendance_KeepsALeaseThatBeginsDuringARenewal(t *testing.T) {
	var a Attendance
	old, young := relay.Fence{Instance: "old"}, relay.Fence{Instance: "young"}
	_, _ = a.Renew(old, func(int64) ([]relay.Member, error) {
		_, err := a.Attend(young, nil, func([]relay.Fence) (bool, []string, error) { return true, nil, nil })
		return []relay.Member{{Fence: old}}, err
	})
	if ended := a.Ended(Locks{young: true}); len(ended) != 0 {
		t.Errorf("ended: %v", ended)
	}
}
