package adopted

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// layouts are the texts in which programs write times into databases that have no
// type for them, the commonest first. Without a zone they are taken as UTC.
var layouts = []string{
	time.RFC3339Nano,
	"2006-01-02 15:04:05.999999999",
	"2006-01-02 15:04:05.999999999Z07:00",
	"2006-01-02 15:04:05.999999999 -0700 MST", // time.Time.String
	"2006-01-02 15:04:05.999999999 -0700",
	"2006-01-02T15:04:05.999999999",
	"2006-01-02 15:04",
	"2006-01-02",
}

// parseTime reads what a database's micros returned: a text, or a number whose
// size says whether it counts seconds, milliseconds, microseconds or nanoseconds
// since 1970. What is none of these is the zero time.
func parseTime(s string) time.Time {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil && isTicks(n) {
		return time.Unix(0, (n-ticksAt1970)*100).UTC()
	} else if err == nil {
		unit := int64(unitOf(n))
		return time.Unix(n/(1e9/unit), n%(1e9/unit)*unit).UTC()
	}
	if f, err := strconv.ParseFloat(s, 64); err == nil {
		if f > 2_000_000 && f < 5_000_000 { // a Julian day, as SQLite has them
			f = (f - 2440587.5) * 86400
		}
		return time.UnixMicro(int64(f * 1e6)).UTC()
	}
	s, _, _ = strings.Cut(s, " m=") // the monotonic clock that String adds
	for _, layout := range layouts {
		if t, err := time.Parse(layout, s); err == nil {
			return t.UTC()
		}
	}
	return time.Time{}
}

// .NET counts ticks of 100 ns since the year 1. Those of the years 1970 to 2092 would be
// nanoseconds of 1989 and 1990, in which no event was written.
const (
	ticksAt1970 = 621_355_968_000_000_000
	ticksAt2092 = 660_000_000_000_000_000
)

func isTicks(n int64) bool      { return n >= ticksAt1970 && n <= ticksAt2092 }
func ticksOf(t time.Time) int64 { return ticksAt1970 + t.UnixMicro()*10 }

// The year 9999 stands for "never" in many programs. These are its bounds in seconds, with a
// day to spare for time zones. In the next smaller unit they would be hours of January 1978.
const (
	year9999Start = 253_370_678_400
	year9999End   = 253_402_387_200
)

// unitOf is what a number counts that is a time between 1973 and 5138, or in the year 9999.
func unitOf(n int64) time.Duration {
	for _, unit := range []time.Duration{time.Second, time.Millisecond, time.Microsecond} {
		if seconds := n / int64(time.Second/unit); seconds >= year9999Start && seconds < year9999End {
			return unit
		}
	}
	switch n = max(n, -n); {
	case n < 1e11:
		return time.Second
	case n < 1e14:
		return time.Millisecond
	case n < 1e17:
		return time.Microsecond
	}
	return time.Nanosecond
}

// pastInts is whether an integer is a time up to now, in the unit that unitOf finds.
func pastInts(column string, now time.Time) string {
	var past strings.Builder
	fmt.Fprintf(&past, "%s <= %d", column, now.Unix())
	for i, at := range []int64{now.UnixMilli(), now.UnixMicro(), now.UnixNano()} {
		larger := []int64{1, 1e3, 1e6}[i] // how many of the next larger unit a second has
		fmt.Fprintf(&past, " OR %[1]s BETWEEN %[2]d AND %[3]d AND %[1]s NOT BETWEEN %[4]d AND %[5]d",
			column, 1e11*larger, at, year9999Start*larger, year9999End*larger-1)
	}
	return past.String() + fmt.Sprintf(" AND %s NOT BETWEEN %d AND %d", column, ticksOf(now)+1, int64(ticksAt2092))
}

// likeTime is a time in the form of another one of the same table, which is the
// form that the team's own programs can read; without one, milliseconds in a
// column of integers, and in others the text that SQLite itself writes.
func likeTime(t time.Time, example string, k kind) any {
	t = t.UTC()
	if k == kindInt {
		unit := time.Millisecond
		if n, err := strconv.ParseInt(example, 10, 64); err == nil && isTicks(n) {
			return ticksOf(t)
		} else if err == nil {
			unit = unitOf(n)
		}
		return t.UnixNano() / int64(unit)
	}
	if k != kindText {
		return t.UnixMicro()
	}
	if len(example) > 10 && example[10] == 'T' {
		return t.Format("2006-01-02T15:04:05.000Z")
	}
	return t.Format("2006-01-02 15:04:05.000")
}
