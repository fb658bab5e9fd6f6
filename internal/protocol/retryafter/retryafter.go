// Package retryafter reads the HTTP header Retry-After (RFC 9110, section 10.2.3).
package retryafter

import (
	"math"
	"net/http"
	"strings"
	"time"
)

// Parse returns the wait that a response asks for, up to longest, or 0. A date is compared
// with the response's own Date if it has one, because the two clocks may differ.
func Parse(h http.Header, now time.Time, longest time.Duration) time.Duration {
	text := strings.TrimSpace(h.Get("Retry-After"))
	if text == "" {
		return 0
	}
	if strings.Trim(text, "0123456789") == "" {
		seconds := 0
		for _, digit := range text {
			seconds = min(10*seconds+int(digit-'0'), math.MaxInt32)
		}
		return min(time.Duration(seconds)*time.Second, longest)
	}
	at, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	if theirs, err := http.ParseTime(h.Get("Date")); err == nil {
		now = theirs
	}
	return min(max(at.Sub(now), 0), longest)
}
