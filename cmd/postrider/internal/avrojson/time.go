package avrojson

import (
	"fmt"
	"strings"
	"time"
)

// timeFormat is the text form of a logical type that counts units since 1970 or since midnight.
type timeFormat struct {
	layout string
	unit   time.Duration
}

const (
	clockLayout = "15:04:05.999999999"
	localLayout = time.DateOnly + "T" + clockLayout
	day         = 24 * time.Hour
)

var timeFormats = map[string]timeFormat{
	"date":                   {time.DateOnly, day},
	"time-millis":            {clockLayout, time.Millisecond},
	"time-micros":            {clockLayout, time.Microsecond},
	"timestamp-millis":       {time.RFC3339Nano, time.Millisecond},
	"timestamp-micros":       {time.RFC3339Nano, time.Microsecond},
	"timestamp-nanos":        {time.RFC3339Nano, time.Nanosecond},
	"local-timestamp-millis": {localLayout, time.Millisecond},
	"local-timestamp-micros": {localLayout, time.Microsecond},
	"local-timestamp-nanos":  {localLayout, time.Nanosecond},
}

// parse returns the number of units, and drops digits that are finer than one.
func (f timeFormat) parse(n *node, text string) (any, error) {
	t, err := time.Parse(f.layout, strings.Replace(text, " ", "T", 1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("expected %s in the form %s", n, time.Date(2026, 1, 31, 15, 4, 5, 0, time.UTC).Format(f.layout))
	case f.unit == day:
		return t.Unix() / int64(day/time.Second), nil
	case f.layout == clockLayout:
		t = t.AddDate(1970, 0, 0)
	case f.unit == time.Nanosecond && !time.Unix(0, t.UnixNano()).Equal(t):
		return nil, n.outOfRange()
	}
	return t.Unix()*int64(time.Second/f.unit) + int64(t.Nanosecond())/int64(f.unit), nil
}

// holds reports whether a number of units is valid. Only a time of day has a limit.
func (f timeFormat) holds(units int64) bool {
	return f.layout != clockLayout || units >= 0 && units < int64(day/f.unit)
}
