package sqlinbox

import (
	"testing"
	"time"
)

func TestDepth(t *testing.T) {
	var d depth
	want := func(when string, roundTrip time.Duration, events int) {
		t.Helper()
		if got := d.get(roundTrip); got != events {
			t.Errorf("%s: %d events at %s, want %d", when, got, roundTrip, events)
		}
	}
	const far = 20 * time.Millisecond
	want("at first", far, 1)
	for range 100 {
		d.learn(true)
	}
	want("after quick pipelines", far, maxDepth)
	want("after quick pipelines", 2*time.Millisecond, 4)
	want("after quick pipelines", 900*time.Microsecond, 0)
	d.learn(false)
	want("after a slow pipeline", far, maxDepth/2)
	d.rest()
	want("after a timeout", far, 0)
}
