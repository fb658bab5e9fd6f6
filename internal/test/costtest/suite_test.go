package costtest

import "testing"

func TestExcess(t *testing.T) {
	small := Cost{Trips: 10, Rows: 200, Bytes: 5000}
	times := func(n int64) Cost { return Cost{Trips: n * small.Trips, Rows: n * small.Rows, Bytes: n * small.Bytes} }
	const all = Trips | Rows | Bytes
	for name, c := range map[string]struct {
		large              Cost
		proportional, want Count
	}{
		"doubled":                  {times(2), 0, 0},
		"linear":                   {times(factor), 0, all},
		"linear, with a reason":    {times(factor), Rows, Trips | Bytes},
		"quadratic, with a reason": {times(factor * factor), all, all},
	} {
		if got := excess(small, c.large, c.proportional); got != c.want {
			t.Errorf("%s: got %03b, want %03b", name, got, c.want)
		}
	}
}
