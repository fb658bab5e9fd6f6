package reconcile

import (
	"fmt"

	"github.com/postrider/postrider/internal/operate"
)

// Counts divides the checked events by their outcome.
type Counts struct {
	Checked  int64 `json:"checked"`
	Applied  int64 `json:"applied"`
	InFlight int64 `json:"in_flight"`
	Dead     int64 `json:"dead"`
	Missing  int64 `json:"missing"`
	Unknown  int64 `json:"unknown"`
}

func (c *Counts) add(v verdict) {
	c.Checked++
	switch v {
	case applied:
		c.Applied++
	case inFlight:
		c.InFlight++
	case dead:
		c.Dead++
	case missing:
		c.Missing++
	case undecided, unknown:
		c.Unknown++
	}
}

// TopicCounts are the counts of one topic.
type TopicCounts struct {
	Topic string `json:"topic"`
	Counts
}

// Note qualifies the counts. Code is for scripts, and Text for people.
type Note struct {
	Code string `json:"code"`
	Text string `json:"text"`
}

// Report is the result of [Check].
type Report struct {
	Consumer string `json:"consumer"`
	Branch   string `json:"branch,omitempty"`
	Counts
	// Conclusive is false if an event is unknown, overdue or blocked, or the history lacks a part of the period.
	Conclusive    bool            `json:"conclusive"`
	Topics        []TopicCounts   `json:"topics"`
	MissingEvents []operate.Event `json:"missing_events"`
	UnknownEvents []operate.Event `json:"unknown_events"`
	Notes         []Note          `json:"notes"`

	check *check
}

func newReport(consumer string) Report {
	return Report{
		Consumer: consumer, Conclusive: true,
		Topics: []TopicCounts{}, MissingEvents: []operate.Event{}, UnknownEvents: []operate.Event{}, Notes: []Note{},
	}
}

func (r *Report) note(code, format string, args ...any) {
	r.Notes = append(r.Notes, Note{code, fmt.Sprintf(format, args...)})
}

// doubt adds a note that makes the report inconclusive.
func (r *Report) doubt(code, format string, args ...any) {
	r.Conclusive = false
	r.note(code, format, args...)
}
