package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
)

// Markdown returns all tables, with the ranges of the rounds and the ratios of the medians.
func (all Results) Markdown() string {
	text := all.conditions(true) + "\n" + all.tables(comparisonTables(), true)
	if sustained := all.tables(sustainedTables(), true); sustained != "" {
		text += "\nSustained load:\n\n" + sustained
	}
	return text
}

// ByContestant returns a table with the main figures of every contestant, also of those that no
// other table shows.
func (all Results) ByContestant() string {
	lines := [][]string{{"Contestant", "Median, ms", "p99, ms", "Database's CPU, %", "Relays' CPU, %", "Drain, events/s"}}
	for _, d := range Databases() {
		if all[d] == nil {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(all[d].Contestants)) {
			cells := []string{name}
			for _, f := range []Figure{P50, P99, DatabaseCPU, RelayCPU, DrainRate} {
				cells = append(cells, all[d].sample(name, f).text(true))
			}
			lines = append(lines, cells)
		}
	}
	return markdown(lines)
}

// conditions returns a list with an item for each database.
func (all Results) conditions(detailed bool) string {
	var b strings.Builder
	for _, d := range Databases() {
		m := all[d]
		if m == nil {
			continue
		}
		rounds := "one round"
		if m.Rounds > 1 {
			rounds = fmt.Sprintf("the median of %d rounds", m.Rounds)
		}
		fmt.Fprintf(&b, "- %s %s on %d cores: %s, with %d events/s and backlogs of %s.", d.title(), m.Version, m.Cores, rounds, m.Rate, humanize.Comma(int64(m.Events)))
		if detailed && len(m.Flags) > 0 {
			fmt.Fprintf(&b, " The run had `ARGS='%s'`.", strings.Join(m.Flags, " "))
		}
		if len(m.Unfinished) > 0 {
			fmt.Fprintf(&b, " **Unfinished: %s.**", strings.Join(m.Unfinished, ", "))
		}
		b.WriteString("\n")
	}
	return b.String()
}

func (all Results) tables(tables []table, detailed bool) string {
	var texts []string
	for _, t := range tables {
		if lines := t.cells(all[t.database], detailed); len(lines) > 1 {
			texts = append(texts, markdown(lines))
		}
	}
	return strings.Join(texts, "\n")
}

// cells returns the heading, and the rows of which something was measured. A row that lacks Postrider
// or a peer compares nothing, so only the detailed tables show it.
func (t table) cells(m *Measurement, detailed bool) [][]string {
	lines := [][]string{{t.title, "Postrider", "Debezium", "Hand-written loop", "Postrider ÷ Debezium", "Postrider ÷ loop"}}
	for _, r := range t.rows {
		cells, ours := make([]string, len(lines[0])), m.sample(r.peers[0], r.figure)
		if !detailed && (r.peers == r.peers.ours() || len(ours) == 0) {
			continue
		}
		for i, name := range r.peers {
			s := m.sample(name, r.figure)
			cells[1+i] = s.text(detailed)
			if detailed && i > 0 && len(ours) > 0 && len(s) > 0 && s.median() > 0 {
				cells[3+i] = fmt.Sprintf("%.2f", ours.median()/s.median())
			}
		}
		if slices.Max(cells) != "" {
			cells[0] = r.label
			lines = append(lines, cells)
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
