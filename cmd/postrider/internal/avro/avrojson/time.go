package avrojson

import (
	"cmp"
	"fmt"
	"regexp"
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
	t, err := time.Parse(f.layout, text)
	if err != nil {
		t, err = time.Parse(f.layout, inRFC3339(text))
	}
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

// isoTime matches the forms of ISO 8601 that common programs write. The name of a zone counts only
// after an offset, except for UTC.
var isoTime = regexp.MustCompile(`^(?:(\d{4}-\d\d-\d\d)[Tt ])?(\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)?` +
	`(?: ?(?:([Zz]|UTC)|([-+]\d\d)(?::?(\d\d))?)(?:\[[\w/+:-]+\]| [A-Z]{3,5})?)?$`)

// inRFC3339 adds the parts that RFC 3339 requires and ISO 8601 does not. It adds no date and no zone.
func inRFC3339(text string) string {
	m := isoTime.FindStringSubmatch(text)
	if m == nil {
		return text
	}
	date, utc, hours, minutes := m[1], m[4], m[5], m[6]
	if text = m[2] + cmp.Or(m[3], ":00"); date != "" {
		text = date + "T" + text
	}
	switch {
	case utc != "":
		return text + "Z"
	case hours != "":
		return text + hours + ":" + cmp.Or(minutes, "00")
	}
	return text
}

// holds reports whether a number of units is valid. Only a time of day has a limit.
func (f timeFormat) holds(units int64) bool {
	return f.layout != clockLayout || units >= 0 && units < int64(day/f.unit)
}
