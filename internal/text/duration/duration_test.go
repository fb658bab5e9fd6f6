package duration

import "testing"

func TestText(t *testing.T) {
	for seconds, want := range map[float64]string{
		-1: "0s", 0: "0s", 0.0135: "13.5ms", 1.234: "1.23s", 59.6: "1m", 67: "1m7s", 600: "10m", 3605: "1h0m5s",
		36000: "10h", 37800: "10h30m", 172800: "2d", 208800: "2d10h", 1e12: "more than 200 years",
	} {
		if got := Text(seconds); got != want {
			t.Errorf("%v: got %q, want %q", seconds, got, want)
		}
	}
}
