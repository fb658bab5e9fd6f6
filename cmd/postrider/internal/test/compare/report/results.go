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

// These are the figures. Latencies are in milliseconds. The server's CPU time is in microseconds for each event.
const (
	DrainRate  Figure = "drain_per_second"
	PeakMemory Figure = "peak_mib"

	P50        Figure = "p50_ms"
	P99        Figure = "p99_ms"
	ArrivalP99 Figure = "arrival_p99_ms"
	CommitP99  Figure = "commit_p99_ms"
	SteadyCPU  Figure = "steady_server_us"
	RelayCPU   Figure = "relay_cpu_percent"

	HighestOfOne     Figure = "highest_of_1_per_second"
	CPUOfOne         Figure = "highest_of_1_server_us"
	HighestOfHundred Figure = "highest_of_100_per_second"
	CPUOfHundred     Figure = "highest_of_100_server_us"
	WALPerEvent      Figure = "wal_bytes"

	SnapshotP50 Figure = "old_snapshot_p50_ms"
	SnapshotP99 Figure = "old_snapshot_p99_ms"
	SnapshotCPU Figure = "old_snapshot_server_us"

	WALBesideStandby Figure = "wal_bytes_beside_standby"
)

// A published figure has at least LeastRounds rounds, and each round of a latency at least LeastSamples events.
const (
	LeastRounds  = 3
	LeastSamples = 10_000
)

// Figures are those of one run.
type Figures map[Figure]float64

// A Run is one contestant in one phase and one round.
type Run struct {
	Contestant string  `json:"contestant"`
	Phase      string  `json:"phase"`
	Round      int     `json:"round"`
	Figures    Figures `json:"figures"`
}

// Conditions are what all runs on a database have in common.
type Conditions struct {
	// Version is the server's.
	Version string `json:"version"`
	// Build is a digest of Postrider's binary.
	Build string `json:"build"`
	// Debezium is its version.
	Debezium string `json:"debezium"`
	Cores    int    `json:"cores"`
	// Events is the size of a backlog.
	Events int `json:"events"`
	// A steady load has Rate transactions a second. Its latency is that of Samples events, after the warm-up.
	Rate           int     `json:"rate"`
	Samples        int     `json:"samples"`
	WarmSeconds    float64 `json:"warm_seconds"`
	HighestSeconds float64 `json:"highest_seconds"`
}

// A Measurement is everything that was measured on one database.
type Measurement struct {
	Conditions
	Runs []Run `json:"runs"`
}

// Has reports whether a run has been played, whatever its figures.
func (m *Measurement) Has(run Run) bool {
	return slices.ContainsFunc(m.Runs, func(r Run) bool {
		return r.Contestant == run.Contestant && r.Phase == run.Phase && r.Round == run.Round
	})
}

// Results has a measurement for each database that took part.
type Results map[Database]*Measurement

// Continue returns the measurement to which the runs on a database are added. It refuses to mix runs
// under different conditions.
func (all Results) Continue(d Database, c Conditions) (*Measurement, error) {
	if all[d] == nil {
		all[d] = &Measurement{Conditions: c}
	}
	if all[d].Conditions != c {
		return nil, fmt.Errorf("the saved runs on %s had %+v, and these would have %+v (hint: name a new folder with -out)", d.title(), all[d].Conditions, c)
	}
	return all[d], nil
}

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
	for _, run := range m.Runs {
		if v, ok := run.Figures[f]; ok && run.Contestant == contestant {
			s = append(s, v)
		}
	}
	slices.Sort(s)
	return s
}

func (s sample) median() float64 { return (s[len(s)/2] + s[(len(s)-1)/2]) / 2 }

// text has the median and the range. It is empty if nothing was measured.
func (s sample) text() string {
	switch len(s) {
	case 0:
		return ""
	case 1:
		return number(s[0])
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
