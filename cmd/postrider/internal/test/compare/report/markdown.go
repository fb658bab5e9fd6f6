package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
)

// Markdown returns all tables, with the medians and the ranges of the rounds.
func (all Results) Markdown() string {
	return all.conditions() + "\n" + all.tables(comparisonTables())
}

// ByContestant returns a table with the main figures of every contestant, also of those that no
// other table shows.
func (all Results) ByContestant() string {
	figures := []Figure{P50, P99, SteadyCPU, DrainRate, HighestOfOne, HighestOfHundred}
	lines := [][]string{{"Contestant"}}
	for _, f := range figures {
		lines[0] = append(lines[0], string(f))
	}
	for _, d := range Databases() {
		if all[d] == nil {
			continue
		}
		names := map[string]bool{}
		for _, run := range all[d].Runs {
			names[run.Contestant] = true
		}
		for _, name := range slices.Sorted(maps.Keys(names)) {
			cells := []string{name}
			for _, f := range figures {
				cells = append(cells, all[d].sample(name, f).text())
			}
			lines = append(lines, cells)
		}
	}
	return markdown(lines)
}

// conditions returns a list with an item for each database.
func (all Results) conditions() string {
	var b strings.Builder
	for _, d := range Databases() {
		if m := all[d]; m != nil {
			fmt.Fprintf(&b, "- %s %s and Debezium %s on %d cores: latencies of %s events at %d a second, backlogs of %s, and highest rates over %v seconds.\n",
				d.title(), m.Version, m.Debezium, m.Cores, humanize.Comma(int64(m.Samples)), m.Rate, humanize.Comma(int64(m.Events)), m.HighestSeconds)
		}
	}
	return b.String()
}

func (all Results) tables(tables []table) string {
	var texts []string
	for _, t := range tables {
		if lines := t.cells(all[t.database]); len(lines) > 1 {
			texts = append(texts, markdown(lines))
		}
	}
	return strings.Join(texts, "\n")
}

// cells returns the heading, and the rows of which something was measured.
func (t table) cells(m *Measurement) [][]string {
	titles := peerTitles()
	lines := [][]string{append([]string{t.title}, titles[:]...)}
	for _, r := range t.rows {
		var cells []string
		for _, name := range r.peers {
			cells = append(cells, m.sample(name, r.figure).text())
		}
		if slices.Max(cells) != "" {
			lines = append(lines, append([]string{r.label}, cells...))
		}
	}
	return lines
}

// markdown leaves out the columns that have only a heading.
func markdown(lines [][]string) string {
	var b strings.Builder
	for n, cells := range lines {
		var kept []string
		for i, cell := range cells {
			if slices.ContainsFunc(lines[1:], func(line []string) bool { return line[i] != "" }) {
				kept = append(kept, cell)
			}
		}
		if fmt.Fprintf(&b, "| %s |\n", strings.Join(kept, " | ")); n == 0 {
			fmt.Fprintf(&b, "%s|\n", strings.Repeat("|---", len(kept)))
		}
	}
	return b.String()
}
