package admin

import (
	"fmt"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/operate"
)

func TestWindow_RatesLatenciesAndTheBacklogOfThePast(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	ago := func(seconds int) int64 { return now.Add(-time.Duration(seconds) * time.Second).UnixMicro() }
	// Three events wait through an outage, which ends 25 seconds ago. A step is 10 seconds.
	w := window{from: now.Add(-time.Hour), to: now, deliveries: []operate.Delivery{
		{Topic: "a", Due: ago(2), At: ago(1)},
		{Topic: "b", Due: ago(35), At: ago(25)},
		{Topic: "b", Due: ago(45), At: ago(25)},
		{Topic: "b", Due: ago(55), At: ago(25)},
		{Topic: "b", Due: ago(5000), At: ago(600)},
	}}
	traffic := w.traffic(10)
	b := traffic.Topics[0]
	got := fmt.Sprintln(traffic.Seconds, len(traffic.Points), b.Topic, b.Delivered, b.PerSecond, *b.Median, *b.P99, b.Trend[0], b.Trend[19])
	for _, p := range traffic.Points[53:] {
		got += fmt.Sprintln(now.Sub(p.At), p.PerSecond, p.Median != nil, p.Pending, p.Oldest)
	}
	const want = `600 60 b 4 0.05 20 4400 1 3
1m0s 0 false 0 0
50s 0 false 1 5
40s 0 false 2 15
30s 0 false 3 25
20s 0.3 true 0 0
10s 0 false 0 0
0s 0.1 true 0 0
`
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	if empty := (window{from: now.Add(-time.Hour), to: now}).traffic(10); empty.Seconds != 3600 || empty.Median != nil || len(empty.Points) != 60 {
		t.Errorf("an empty history: %+v", empty)
	}
}

func TestWindow_ARefreshKeepsWhatItDidNotReadAgain(t *testing.T) {
	t.Parallel()
	at := func(micros ...int64) (all []operate.Delivery) {
		for _, m := range micros {
			all = append(all, operate.Delivery{At: m})
		}
		return all
	}
	w := window{from: time.UnixMicro(20), deliveries: at(60, 55, 50)}
	w.extend(window{from: time.UnixMicro(5), deliveries: at(50, 49, 20, 19)}, time.UnixMicro(50))
	if got, want := fmt.Sprint(w.deliveries, w.truncated), fmt.Sprint(at(60, 55, 50, 49, 20), false); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
