package report

import (
	"fmt"
	"html"
	"slices"
	"strings"
)

// The chart is a grid with a column for each database, and a group of bars for each headline. Each
// cell has a scale of its own, because only figures of one database are comparable. Like the
// manual's diagrams, it is 400 units wide and paints its own background: an image cannot see the
// theme of the page around it, only that of the system.
const (
	chartWidth = 400
	margin     = 12
	namesWidth = 64
	valueWidth = 48 // the room for a number after the longest bar
	lineHeight = 16
)

const chartHead = `<svg xmlns="http://www.w3.org/2000/svg" width="400" height="%[1]d" viewBox="0 0 400 %[1]d" role="img" font-family="system-ui, Helvetica, Arial, sans-serif" font-size="11" fill="#1f2430">
  <title>Postrider beside Debezium and a hand-written loop</title>
  <style>
    .page { fill: #fff }
    .head { font-size: 12px; font-weight: 600 }
    .note { fill: #454c5c }
    .rule { stroke: #d1d5db }
    .Postrider { fill: #3f51b5 }
    .NoHistory { fill: #8e99d6 }
    .Debezium { fill: #c26a00 }
    .Loop { fill: #6b7280 }
    @media (prefers-color-scheme: dark) {
      text { fill: #e6e8ee }
      .page { fill: #1e2129 }
      .note { fill: #b4bac7 }
      .rule { stroke: #454c5c }
      .Postrider { fill: #8c9eff }
      .NoHistory { fill: #5c6bc0 }
      .Debezium { fill: #f0a040 }
      .Loop { fill: #9ca3af }
    }
  </style>
  <rect class="page" width="400" height="%[1]d" rx="8"/>
`

// chart draws from the top down.
type chart struct {
	strings.Builder
	all       Results
	databases []Database
	y         int // the baseline of the last line
}

// Chart returns an SVG image of the medians of the headline figures.
func (all Results) Chart() string {
	c := &chart{all: all, y: margin + 12, databases: slices.DeleteFunc(Databases(), func(d Database) bool { return all[d] == nil })}
	for column, d := range c.databases {
		c.text("head", c.left(column), c.y, d.title())
	}
	for i := range headlines(Postgres) {
		c.group(i)
	}
	c.y += lineHeight + 8
	c.text("note", margin, c.y, "To NATS JetStream. Each group of bars has a scale of its own.")
	return fmt.Sprintf(chartHead, c.y+margin) + c.String() + "</svg>\n"
}

func (c *chart) columnWidth() float64 {
	return float64(chartWidth-2*margin-namesWidth) / float64(len(c.databases))
}

func (c *chart) left(column int) float64 {
	return margin + namesWidth + float64(column)*c.columnWidth()
}

func (c *chart) text(class string, x float64, y int, text string) {
	fmt.Fprintf(c, "  <text class=%q x=\"%.0f\" y=\"%d\">%s</text>\n", class, x, y, html.EscapeString(text))
}

// group draws one headline for all databases, unless it was measured on none.
func (c *chart) group(headline int) {
	samples, longest := make([][len(peers{})]sample, len(c.databases)), make([]float64, len(c.databases))
	for column, d := range c.databases {
		r := headlines(d)[headline]
		for peer, name := range r.peers {
			if s := c.all[d].sample(name, r.figure); len(s) > 0 {
				samples[column][peer], longest[column] = s, max(longest[column], s.median())
			}
		}
	}
	if !slices.ContainsFunc(longest, func(v float64) bool { return v > 0 }) {
		return
	}
	c.heading(headlines(Postgres)[headline])
	classes := peers{ours: "Postrider", withoutHistory: "NoHistory", debezium: "Debezium", loop: "Loop"}
	for peer, name := range (peers{ours: "Postrider", withoutHistory: "No history", debezium: "Debezium", loop: "Loop"}) {
		c.y += lineHeight
		c.text("note", margin, c.y, name)
		for column := range c.databases {
			if s := samples[column][peer]; len(s) > 0 && longest[column] > 0 {
				width := (c.columnWidth() - valueWidth) * s.median() / longest[column]
				fmt.Fprintf(c, "  <rect class=%q x=\"%.0f\" y=\"%d\" width=\"%.1f\" height=\"11\"/>\n", classes[peer], c.left(column), c.y-10, width)
				c.text("value", c.left(column)+width+4, c.y, number(s.median()))
			}
		}
	}
}

func (c *chart) heading(r row) {
	fmt.Fprintf(c, "  <path class=\"rule\" d=\"M%d %dH%d\"/>\n", margin, c.y+9, chartWidth-margin)
	c.y += lineHeight + 10
	c.text("head", margin, c.y, r.label)
	c.y += 14
	if r.figure == DrainRate || r.figure == HighestOfOne {
		c.text("note", margin, c.y, "Longer is better.")
	} else {
		c.text("note", margin, c.y, "Shorter is better.")
	}
}
