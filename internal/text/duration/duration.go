// Package duration prints lengths of time for people. The web page's format.js follows it.
package duration

import (
	"fmt"
	"math"
	"strings"
	"time"
)

const day = 24 * time.Hour

// Text prints seconds in Go's notation, as in 13.5ms, 1m7s or 2h, and from two days on as in 3d4h.
// A negative length, which two clocks can give, is 0s.
func Text(seconds float64) string {
	if seconds > 200*365.25*day.Seconds() { // a time.Duration overflows at 292 years
		return "more than 200 years"
	}
	d := time.Duration(max(seconds, 0) * float64(time.Second))
	switch {
	case d < time.Second:
		return d.Round(100 * time.Microsecond).String()
	case d < 10*time.Second:
		return d.Round(10 * time.Millisecond).String()
	case d >= 2*day:
		d = d.Round(time.Hour)
		return strings.Replace(fmt.Sprintf("%dd%dh", d/day, d%day/time.Hour), "d0h", "d", 1)
	}
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.Round(time.Second).String())
}

// About prints an estimate in words, as a whole number of one unit.
func About(seconds float64) string {
	unit, name := time.Second, "seconds"
	switch {
	case seconds < 1.5:
		return "about a second"
	case seconds >= 3*day.Seconds():
		unit, name = day, "days"
	case seconds >= 2*time.Hour.Seconds():
		unit, name = time.Hour, "hours"
	case seconds >= 2*time.Minute.Seconds():
		unit, name = time.Minute, "minutes"
	}
	return fmt.Sprintf("about %.0f %s", math.Round(seconds/unit.Seconds()), name)
}
