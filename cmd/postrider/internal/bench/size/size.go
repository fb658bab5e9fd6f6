// Package size estimates what a rate of events asks of a relay and of a disk.
//
// It is arithmetic on averages and connects to nothing: package bench measures.
package size

import (
	"errors"
	"fmt"
	"io"
	"math"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/postrider/postrider/internal/contract/pace"
	"github.com/postrider/postrider/internal/text/duration"
	"github.com/postrider/postrider/relay"
)

// ReadStream is the tail mode of MongoDB, in which an event needs no fetch.
const ReadStream = "stream"

// Load is what an estimate is made for.
type Load struct {
	Rate      float64       // events written a second
	Row       int64         // bytes of an event in the table
	Batch     int           // events of one fetch
	Interval  time.Duration // between two polls
	Publish   time.Duration // to fetch, publish and settle one batch
	Retention time.Duration // of delivered events
	Outage    time.Duration // in which nothing is delivered
	Relays    int           // that share the outbox
	Read      string        // relay.ReadPoll, relay.ReadTail or ReadStream
	Fetch     time.Duration // of a fetch that finds few events
	Quick     time.Duration // the part of Fetch that the read budget spares a single reader
	WAL       bool          // asks for [Estimate.WAL]
}

// Estimate is what follows from a [Load]. The names of its fields in JSON are stable.
type Estimate struct {
	// Interval is a poller that takes one batch in each interval.
	Interval Pace `json:"fixed_interval"`
	// Continuous is one that fetches again as soon as a batch is through. The interval delays only its
	// first event after a quiet time, and only if the database does not wake it.
	Continuous Pace `json:"continuous"`
	// SpacingSeconds is the least time between the fetches of one relay without a backlog.
	SpacingSeconds float64 `json:"fetch_spacing_seconds"`
	// WaitSeconds is then the median time from a commit until a relay has the event.
	WaitSeconds float64 `json:"median_wait_seconds"`

	GrowthBytesPerDay float64 `json:"growth_bytes_per_day"`
	HistoryEvents     float64 `json:"history_events"`
	HistoryBytes      float64 `json:"history_bytes"`
	OutageEvents      float64 `json:"outage_events"`
	OutageBytes       float64 `json:"outage_bytes"`
	// PeakBytes is the most that outbox and history take together. While a backlog moves
	// into the history the outbox has not given its space back, so it counts twice. With a retention of 0,
	// there is no history, and the backlog counts once.
	PeakBytes float64 `json:"peak_bytes"`

	WAL WAL `json:"wal,omitzero"`
}

// WAL is what PostgreSQL logs for the events' whole lives, by the way in which they leave the history.
type WAL struct {
	TruncatedBytesPerDay float64 `json:"truncated_bytes_per_day"`
	DeletedBytesPerDay   float64 `json:"deleted_bytes_per_day"`
}

// Pace is how one way of fetching does under a load.
type Pace struct {
	CapacityPerSecond float64 `json:"capacity_per_second"`
	// Headroom is the capacity by the rate.
	Headroom float64 `json:"headroom"`
	// WorstLatencySeconds is of an event that just missed a fetch, DrainSeconds how long
	// the backlog of the outage lasts while writing goes on. Both are nil without spare
	// capacity.
	WorstLatencySeconds *float64 `json:"worst_latency_seconds"`
	DrainSeconds        *float64 `json:"drain_seconds"`
}

// KeepsUp reports whether a backlog ever ends.
func (p Pace) KeepsUp() bool { return p.DrainSeconds != nil }

// Estimate does the arithmetic. An error names, by its flag, a value that is out of range.
func (l Load) Estimate() (Estimate, error) {
	switch {
	case !(l.Rate >= 1e-6 && l.Rate <= 1e9): // NaN too
		return Estimate{}, errors.New("--rate must be between 0.000001 and 1000000000")
	case l.Row < 1 || l.Batch < 1:
		return Estimate{}, errors.New("--row and --batch must be at least 1")
	case l.Interval <= 0 || l.Publish <= 0:
		return Estimate{}, errors.New("--interval and --publish must be above 0")
	case l.Relays < 1 || l.Relays > 256:
		return Estimate{}, errors.New("--relays must be between 1 and 256")
	case l.Read != relay.ReadPoll && l.Read != relay.ReadTail && l.Read != ReadStream:
		return Estimate{}, errors.New("--read must be poll, tail or stream")
	case l.Fetch <= 0 || l.Fetch > time.Hour:
		return Estimate{}, errors.New("--fetch must be above 0 and at most 1h")
	}
	l.Publish = max(l.Publish, l.Fetch) // a batch includes its fetch
	row := float64(l.Row)
	e := Estimate{
		Interval:          l.pace(max(l.Interval, l.Publish)),
		Continuous:        l.pace(l.Publish),
		GrowthBytesPerDay: l.eventsIn(24*time.Hour) * row,
		HistoryEvents:     l.eventsIn(l.Retention),
		OutageEvents:      l.eventsIn(l.Outage),
	}
	e.SpacingSeconds = l.spacing().Seconds()
	if e.WaitSeconds = e.SpacingSeconds / 2; !l.streams() {
		e.WaitSeconds += l.Fetch.Seconds()
	}
	if worst := e.Continuous.WorstLatencySeconds; worst != nil {
		*worst = max(*worst, e.SpacingSeconds+l.Publish.Seconds())
	}
	e.HistoryBytes, e.OutageBytes = e.HistoryEvents*row, e.OutageEvents*row
	e.PeakBytes = e.OutageBytes
	if l.Retention > 0 {
		e.PeakBytes += e.HistoryBytes + e.OutageBytes
	}
	if l.WAL {
		e.WAL = l.wal()
	}
	return e, nil
}

// wal counts a row once for the outbox and once for the history. Deleting it after a checkpoint logs
// its page, and so the row, a third time.
func (l Load) wal() WAL {
	const recordHeaders = 150
	once := l.eventsIn(24*time.Hour) * (float64(l.Row) + recordHeaders)
	if l.Retention == 0 {
		return WAL{once, once}
	}
	return WAL{2 * once, 3 * once}
}

func (l Load) eventsIn(d time.Duration) float64 { return l.Rate * d.Seconds() }

// streams reports whether events come from the stream. Relays that share the lanes poll instead.
func (l Load) streams() bool { return l.Read == ReadStream && l.Relays == 1 }

// spacing assumes the default linger time.
func (l Load) spacing() time.Duration {
	readers := l.Relays
	if l.Read == relay.ReadTail { // the others stand by
		readers = 1
	}
	gather := pace.Gather(pace.Linger, int(l.Rate))
	if l.streams() {
		return min(gather, l.Interval)
	}
	charged := l.Fetch
	if readers == 1 {
		charged -= l.Quick
	}
	return min(max(gather, pace.Budget(charged, readers)), l.Interval)
}

// pace is that of one batch in each period.
func (l Load) pace(period time.Duration) Pace {
	capacity := float64(l.Batch) / period.Seconds()
	p := Pace{CapacityPerSecond: capacity, Headroom: capacity / l.Rate}
	if spare := capacity - l.Rate; spare > 0 {
		p.WorstLatencySeconds = new(period.Seconds() + l.Publish.Seconds())
		p.DrainSeconds = new(l.eventsIn(l.Outage) / spare)
	}
	return p
}

// Print writes the estimate of a load for people.
func Print(out io.Writer, l Load, e Estimate) error {
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	outage := duration.Text(l.Outage.Seconds())
	fmt.Fprintf(w, "%s events/s of %s; a batch of %s takes %s\n\n", humanize.Commaf(l.Rate), bytes(float64(l.Row)), count(float64(l.Batch)), duration.Text(max(l.Publish, l.Fetch).Seconds()))

	fmt.Fprintf(w, "\tone batch every %s\tcontinuous fetching\n", duration.Text(l.Interval.Seconds()))
	both := func(name string, of func(Pace) string) {
		fmt.Fprintf(w, "%s\t%s\t%s\n", name, of(e.Interval), of(e.Continuous))
	}
	both("capacity", func(p Pace) string {
		return fmt.Sprintf("%s events/s (%s x)", count(p.CapacityPerSecond), rounded(p.Headroom))
	})
	both("worst latency", func(p Pace) string { return spanOr(p.WorstLatencySeconds, "unbounded") })
	both("drain after an outage of "+outage, func(p Pace) string { return spanOr(p.DrainSeconds, "never") })

	fmt.Fprintf(w, "\ngrowth without cleanup\t%s a day\n", bytes(e.GrowthBytesPerDay))
	fmt.Fprintf(w, "history of %s\t%s events, %s\n", duration.Text(l.Retention.Seconds()), count(e.HistoryEvents), bytes(e.HistoryBytes))
	fmt.Fprintf(w, "backlog after %s\t%s events, %s\n", outage, count(e.OutageEvents), bytes(e.OutageBytes))
	fmt.Fprintf(w, "on disk at the peak\t%s\n", bytes(e.PeakBytes))
	if l.WAL {
		fmt.Fprintf(w, "WAL without a replica\t%s a day\n", bytes(e.WAL.TruncatedBytesPerDay))
		fmt.Fprintf(w, "WAL with a replica\t%s a day, or %s with truncate_with_replicas\n", bytes(e.WAL.DeletedBytesPerDay), bytes(e.WAL.TruncatedBytesPerDay))
	}

	fmt.Fprint(w, `
The relay fetches continuously, so the interval does not limit its capacity. It only
delays the first event after a quiet time, and only where nothing wakes the relay.
`)
	steady := `
Under steady load, each relay fetches at most every %s to spare the database.
The median event reaches a relay after %s, to which the broker adds its own time.
`
	if l.streams() {
		steady = `
Under steady load, the relay takes events from the change stream, and lets them gather for %s.
The median event waits for %s, to which the stream and the broker add their own time.
`
	}
	fmt.Fprintf(w, steady, duration.Text(e.SpacingSeconds), duration.Text(e.WaitSeconds))
	return w.Flush()
}

func count(n float64) string { return humanize.Commaf(math.Round(n)) }

func rounded(n float64) string { return humanize.Commaf(math.Round(n*10) / 10) }

func bytes(n float64) string {
	value, prefix := humanize.ComputeSI(math.Round(n))
	return rounded(value) + " " + prefix + "B"
}

func spanOr(seconds *float64, otherwise string) string {
	if seconds == nil {
		return otherwise
	}
	return duration.Text(*seconds)
}
