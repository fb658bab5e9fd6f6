package roundtrip

import (
	"testing"
	"time"
)

func TestQuickest(t *testing.T) {
	var q Quickest
	for _, step := range []struct{ took, want time.Duration }{{30, 30}, {50, 30}, {20, 20}, {0, 1}, {20, 1}} {
		if q.Note(step.took); q.Get() != step.want {
			t.Errorf("%s after an answer in %s, want %s", q.Get(), step.took, step.want)
		}
	}
	q.Forget()
	if q.Note(40); q.Get() != 40 {
		t.Errorf("%s on a new connection, want 40ns", q.Get())
	}
}
