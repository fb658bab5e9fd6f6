package adopt

import (
	"fmt"
	"slices"
	"time"
)

// seasons are a zone's offsets now and in the next three quarters. They reveal daylight saving
// time where the database does not tell the zone's name, as with MySQL's zone SYSTEM.
type seasons [4]time.Duration

// quarter is the distance between two seasons, as in the catalogs' queries for the zone.
const quarter = 91 * 24 * time.Hour

func seasonsOf(clock time.Time) (s seasons) {
	for i := range s {
		s[i] = offsetOf(clock.Add(time.Duration(i) * quarter))
	}
	return s
}

// clock returns now in the named zone if that has these offsets, and otherwise at today's offset.
// unnamed is set if that offset does not last.
func (s seasons) clock(now time.Time, name string) (_ time.Time, unnamed *seasons) {
	if location, err := time.LoadLocation(name); err == nil && seasonsOf(now.In(location)) == s {
		return now.In(location), nil
	}
	now = now.In(fixedZone(s[0]))
	if seasonsOf(now) == s {
		return now, nil
	}
	return now, &s
}

// seasonalZones stand for the common rules of daylight saving time. They are only offered, never chosen.
var seasonalZones = []string{
	"Europe/London", "Europe/Berlin", "Europe/Helsinki", "America/Halifax", "America/New_York", "America/Chicago", "America/Denver",
	"America/Los_Angeles", "America/Anchorage", "America/Santiago", "Australia/Adelaide", "Australia/Sydney", "Pacific/Auckland",
}

// question asks for the name of the zone, because any offset is wrong for a part of the year.
func (s seasons) question(c *Column, clock time.Time) *Question {
	q := &Question{
		Text: "In which time zone is " + c.Name + " written? If it is the database's, give its name to --time-zone, because an offset does not follow daylight saving time.",
		Seen: []string{fmt.Sprintf("the database's zone changes between %s and %s, and its name is unknown", fixedZone(slices.Min(s[:])), fixedZone(slices.Max(s[:])))},
	}
	for _, name := range seasonalZones {
		if zone, err := time.LoadLocation(name); err == nil && seasonsOf(clock.In(zone)) == s {
			q.Options = append(q.Options, option("In "+name+", which has these offsets.", "--time-zone", name))
		}
	}
	q.Options = append(q.Options, option("In UTC.", "--time-zone", "UTC"))
	return q
}
