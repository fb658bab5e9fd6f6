// Package report turns the results of "make compare" into Markdown tables and a chart, and puts
// them into the manual. It measures nothing.
package report

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/dustin/go-humanize"

	"github.com/postrider/postrider/internal/text/input"
)

// A Database names a kind of server.
type Database string

// These are the databases of the comparison.
const (
	Postgres Database = "postgres"
	MySQL    Database = "mysql"
	MongoDB  Database = "mongodb"
)

// Databases returns all databases, in the order of the tables.
func Databases() []Database { return []Database{Postgres, MySQL, MongoDB} }

func (d Database) title() string {
	return map[Database]string{Postgres: "PostgreSQL", MySQL: "MySQL", MongoDB: "MongoDB"}[d]
}

// A Figure names one result of a contestant's round.
type Figure string

// These are the figures of the drains, the steady load, the saturation and an event's whole life.
const (
	DrainRate     Figure = "drain_per_second"
	CleanRate     Figure = "drain_and_delete_per_second"
	DistantRate   Figure = "distant_drain_per_second"
	PeakMemory    Figure = "peak_mib"
	DatabaseCPU   Figure = "database_cpu_percent"
	RelayCPU      Figure = "relay_cpu_percent"
	P50           Figure = "p50_ms"
	P99           Figure = "p99_ms"
	Delivering    Figure = "relays_with_lanes"
	FetchTime     Figure = "fetch_ms"
	Estimate      Figure = "estimated_wait_ms"
	BusinessRatio Figure = "business_ratio"
	Behind        Figure = "behind_percent"
	WALPerEvent   Figure = "wal_bytes_per_event"
	WALOverLife   Figure = "wal_bytes_over_life"
)

// These are the highest sustained rates, with one event and with 100 in each transaction.
const (
	HighestOfOne     Figure = "highest_of_1_per_second"
	HighestOfHundred Figure = "highest_of_100_per_second"
)

// A Part is one setup of the sustained load, which has the figures of the steady load.
type Part string

// These are the parts of the sustained load.
const (
	Sustained   Part = "sustained"
	Sharing     Part = "sharing"
	OldSnapshot Part = "old_snapshot"
)

// In returns the name of a figure in a part.
func (f Figure) In(p Part) Figure { return Figure(p) + "_" + f }

// Figures are those of one contestant in one round.
type Figures map[Figure]float64

// A Measurement is everything that was measured on one database.
type Measurement struct {
	// Version is the server's.
	Version string `json:"version"`
	Cores   int    `json:"cores"`
	Rounds  int    `json:"rounds"`
	// Events is the size of a backlog, and Rate the transactions a second of the steady load.
	Events int `json:"events"`
	Rate   int `json:"rate"`
	// Flags are those that were given to "make compare".
	Flags []string `json:"flags,omitempty"`
	// Unfinished names the runs that have failed or have not ended.
	Unfinished []string `json:"unfinished,omitempty"`
	// Contestants has the figures of each round, by the contestant's name.
	Contestants map[string][]Figures `json:"contestants"`
}

// Results has a measurement for each database that took part.
type Results map[Database]*Measurement

// Read reads what [Results.JSON] has returned.
func Read(file string) (all Results, _ error) {
	text, err := input.ReadBytes(file)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, &all); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	for d, m := range all {
		if m == nil || !slices.Contains(Databases(), d) {
			return nil, fmt.Errorf("%s: %q is not a measurement of a database", file, d)
		}
	}
	return all, nil
}

// JSON returns the content of a file of results.
func (all Results) JSON() (string, error) {
	text, err := json.MarshalIndent(all, "", " ")
	return string(text) + "\n", err
}

// A sample has the values of one figure in all rounds, in ascending order.
type sample []float64

func (m *Measurement) sample(contestant string, f Figure) (s sample) {
	if m == nil {
		return nil
	}
	for _, round := range m.Contestants[contestant] {
		if v, ok := round[f]; ok {
			s = append(s, v)
		}
	}
	slices.Sort(s)
	return s
}

func (s sample) median() float64 { return (s[len(s)/2] + s[(len(s)-1)/2]) / 2 }

// text is empty if nothing was measured.
func (s sample) text(withRange bool) string {
	switch {
	case len(s) == 0:
		return ""
	case len(s) == 1 || !withRange:
		return number(s.median())
	}
	return fmt.Sprintf("%s (%s–%s)", number(s.median()), number(s[0]), number(s[len(s)-1]))
}

// number keeps two digits, and three from 100 on, because runs differ by more than further digits do.
func number(v float64) string {
	digits := "%.2g"
	if math.Abs(v) >= 100 {
		digits = "%.3g"
	}
	rounded, _ := strconv.ParseFloat(fmt.Sprintf(digits, v), 64) // it parses what it formats
	return humanize.Commaf(rounded)
}
