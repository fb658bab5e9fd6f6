package input

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Direction says on which side of now a duration or a time of day lies.
type Direction int

const (
	// Past is for searches: 90m means 90 minutes ago.
	Past Direction = -1
	// Future is for schedules: 90m means in 90 minutes.
	Future Direction = 1
)

const (
	datePattern  = `(\d{4})[-/](\d\d?)[-/](\d\d?)`
	clockPattern = `(\d\d?):(\d\d)(?::(\d\d)([.,]\d+)?)?`
	// After an offset, Go prints the name of the zone and a reading of the monotonic clock.
	zonePattern = `\s*(?:Z|UTC|GMT|(?:UTC|GMT)?([+-])(\d\d)(?::?(\d\d))?(?: [A-Z]{3,5}| [+-]\d+)?(?: M=\S+)?)?`
)

var (
	calendarTime = regexp.MustCompile(`^(?:` + datePattern + `)?(?:(?:^|T|,?\s+)` + clockPattern + `)?` + zonePattern + `$`)
	unixTime     = regexp.MustCompile(`^@?(\d{10})(?:(\d{3}|\d{6}|\d{9})|\.(\d{1,9}))?$`)
)

// Time parses a point in time: a date, a date with a time, a time of day, a Unix timestamp,
// or a duration from now. A time without a zone is in UTC. The result is in UTC. A Unix timestamp can
// count seconds, milliseconds, microseconds or nanoseconds.
func Time(text string, now time.Time, direction Direction) (time.Time, error) {
	clean := Clean(text)
	if offset, ok := relative(clean, direction); ok {
		return now.Add(offset).UTC(), nil
	}
	if t, ok := calendar(strings.ToUpper(clean), now, direction); ok {
		return t.UTC(), nil
	}
	if m := unixTime.FindStringSubmatch(clean); m != nil {
		return time.Unix(int64(number(m[1])), int64(nanoseconds(m[2]+m[3]))).UTC(), nil
	}
	for _, layout := range []string{"Mon, 02 Jan 2006 15:04:05 GMT", time.RFC1123Z, "Mon Jan _2 15:04:05 UTC 2006"} {
		if t, err := time.Parse(layout, clean); err == nil {
			return t.UTC(), nil
		}
	}
	return time.Time{}, fmt.Errorf("%s is neither a time (2026-01-31 15:04:05, in UTC unless it has an offset) nor a duration (10m, 7d)", Quote(text))
}

// relative parses a distance from now.
func relative(text string, direction Direction) (time.Duration, bool) {
	// Past refuses a negative duration: "-1h" could mean an hour before or after now.
	if d, err := Duration(text); err == nil {
		return d * time.Duration(direction), d >= 0 || direction == Future
	}
	if strings.EqualFold(text, "now") {
		return 0, true
	}
	for _, form := range []struct {
		prefix, suffix string
		direction      Direction
	}{{"", " ago", Past}, {"now-", "", Past}, {"in ", "", Future}, {"now+", "", Future}} {
		start, end := len(form.prefix), len(text)-len(form.suffix)
		if start < end && strings.EqualFold(text[:start], form.prefix) && strings.EqualFold(text[end:], form.suffix) {
			d, err := Duration(text[start:end])
			return d * time.Duration(form.direction), err == nil && d >= 0
		}
	}
	return 0, false
}

// calendar parses a date, a time of day, or both. A time of day alone is its nearest
// occurrence in the direction.
func calendar(text string, now time.Time, direction Direction) (time.Time, bool) {
	m := calendarTime.FindStringSubmatch(text)
	if m == nil || m[1] == "" && (m[4] == "" || !strings.HasPrefix(text, m[4])) {
		return time.Time{}, false
	}
	hour, minute, second := number(m[4]), number(m[5]), number(m[6])
	if hour > 23 || minute > 59 || second > 59 || number(m[9]) > 23 || number(m[10]) > 59 {
		return time.Time{}, false
	}
	zone := time.FixedZone("", number(cmp.Or(m[8], "+")+"1")*(number(m[9])*3600+number(m[10])*60))
	year, month, day := now.In(zone).Date()
	if m[1] != "" {
		year, month, day = number(m[1]), time.Month(number(m[2])), number(m[3])
	}
	t := time.Date(year, month, day, hour, minute, second, nanoseconds(strings.TrimLeft(m[7], ".,")), zone)
	if t.Month() != month || t.Day() != day { // time.Date turns February 30 into a day of March
		return time.Time{}, false
	}
	if m[1] == "" && t.Compare(now) == -int(direction) {
		t = t.AddDate(0, 0, int(direction))
	}
	return t, true
}

// number converts digits that a pattern has matched. An absent part is 0.
func number(digits string) int {
	n, _ := strconv.Atoi(digits)
	return n
}

// nanoseconds converts the digits after the decimal point of a second.
func nanoseconds(fraction string) int { return number((fraction + "000000000")[:9]) }

// unit is a unit of time as a multiple of one that [time.ParseDuration] knows.
type unit struct {
	names  string
	base   string
	factor time.Duration
}

// units has no months and no years, because their length varies.
var units = [...]unit{
	{"ns nanosecond nanoseconds", "ns", 1},
	{"us µs μs microsecond microseconds", "us", 1},
	{"ms msec millisecond milliseconds", "ms", 1},
	{"s sec secs second seconds", "s", 1},
	{"m min mins minute minutes", "m", 1},
	{"h hr hrs hour hours", "h", 1},
	{"d day days", "h", 24},
	{"w wk week weeks", "h", 7 * 24},
}

var (
	durationTerm = regexp.MustCompile(`^(\d+\.?\d*|\.\d+)\s*(\pL+)(?:,?\s+(?:and\s+)?)?`)
	isoDuration  = regexp.MustCompile(`^p((?:[\d.]+[wd])*)(?:t((?:[\d.]+[hms])+))?$`)
	// A lone capital M means months in some tools and minutes in others.
	loneCapitalM = regexp.MustCompile(`^[+-]?[\d.]+\s*M$`)
)

// Duration parses a length of time: Go's form (1h30m), days and weeks (7d, 2w), terms with
// spaces or words (2d 3h, 90 seconds), and ISO 8601 (PT30S). The result may be negative.
func Duration(text string) (time.Duration, error) {
	clean := Clean(text)
	if d, err := time.ParseDuration(clean); err == nil {
		return d, nil
	}
	terms, negative := strings.CutPrefix(strings.ToLower(clean), "-")
	if !negative {
		terms = strings.TrimPrefix(terms, "+")
	}
	if iso := isoDuration.FindStringSubmatch(terms); iso != nil {
		terms = iso[1] + iso[2]
	}
	d, ok := sumTerms(terms)
	if !ok || loneCapitalM.MatchString(clean) {
		return 0, fmt.Errorf("%s is no duration (write 500ms, 10s, 24h or 7d)", Quote(text))
	}
	if negative {
		d = -d
	}
	return d, nil
}

func sumTerms(terms string) (sum time.Duration, ok bool) {
	for ok = terms != ""; terms != ""; {
		term := durationTerm.FindStringSubmatch(terms)
		if term == nil {
			return 0, false
		}
		u, known := unitNamed(term[2])
		d, err := time.ParseDuration(term[1] + u.base)
		if !known || err != nil || d > (math.MaxInt64-sum)/u.factor {
			return 0, false
		}
		sum, terms = sum+d*u.factor, terms[len(term[0]):]
	}
	return sum, ok
}

func unitNamed(name string) (unit, bool) {
	for _, u := range units {
		if strings.Contains(" "+u.names+" ", " "+name+" ") {
			return u, true
		}
	}
	return unit{}, false
}
