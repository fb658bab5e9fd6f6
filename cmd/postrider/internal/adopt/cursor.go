package adopt

import (
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/store/adopted"
)

// cursorFinder decides where the relay starts in a table that it does not change.
type cursorFinder struct{ inquiry }

// readOnly keeps the progress in Postrider's tables, as the user has asked.
func (f *cursorFinder) readOnly() {
	m, a := f.draft, f.answers
	m.Sent, m.Status, m.OnSent = adopted.Sent{As: adopted.SentCursor}, adopted.Status{}, nil
	if a.Start != "" || a.StartAfter != "" {
		m.Start = adopted.Start{From: adopted.StartFrom(a.Start), After: a.StartAfter}
	}
	if m.Start != (adopted.Start{}) {
		return
	}
	keepers := f.table.progressKeepers()
	if len(keepers) != 1 || !f.follow(keepers[0]) {
		seen, starts := f.evidence(keepers)
		f.report.askProgress("Where does relaying start? --start-after ID starts after any row.", seen, append(starts, fromBeginning)...)
	}
}

// follow starts after the id in a neighbour, if that is unambiguous: the neighbour is named
// after the table and has one row, with one integer that is called the last id.
func (f *cursorFinder) follow(n *Neighbour) bool {
	id := f.table.column(f.draft.ID)
	positions := slices.DeleteFunc(n.positions(), func(c *Column) bool { return c.kind == kindTime })
	if id == nil || id.kind != kindInt || !n.namedAfter(f.table) || len(n.Rows) != 1 || len(positions) != 1 {
		return false
	}
	c := positions[0]
	w, value := split(c.Name), n.Rows[0][c.Name]
	_, newest := f.table.Sample.ends()
	if !w.has(names("last")) || !w.only(names("last id"), sentWords, fillers, split(id.Name)) || !isNumber(value) || number(value) > number(newest[id.Name]) {
		return false
	}
	f.startAfter(value, n.Name+"."+c.Name)
	return true
}

func (f *cursorFinder) startAfter(id, source string) {
	f.draft.Sent, f.draft.Start = adopted.Sent{As: adopted.SentCursor}, adopted.Start{After: id}
	f.report.note("The start comes from %s, which Postrider does not update. If the old relay is still running, stop it and run adopt again.", source)
}

// evidence describes the neighbours, and offers the positions in them as starts.
func (f *cursorFinder) evidence(keepers []*Neighbour) (seen []string, starts []Option) {
	id := f.table.column(f.draft.ID)
	for _, n := range keepers {
		var columns []string
		for _, c := range n.Columns {
			columns = append(columns, c.Name)
		}
		seen = append(seen, "the table "+n.Name+" ("+strings.Join(columns, ", ")+") could record what was sent")
		for _, c := range n.positions() {
			values := (&Sample{Rows: n.Rows}).values(c.Name)
			slices.SortStableFunc(values, func(a, b string) int { return int(number(a) - number(b)) })
			for _, v := range values {
				if id == nil || v == "" || c.kind == kindTime || split(c.Name).has(names("transaction tx txid xid")) || isNumber(v) != (id.kind == kindInt) {
					continue
				}
				if split(c.Name).has(names("next")) && isNumber(v) {
					v = fmt.Sprint(number(v) - 1)
				}
				starts = append(starts, option("Leave the table as it is. By "+n.Name+"."+c.Name+", the last sent row is "+v+".", "--read-only", "--start-after", v).withBacklog(true))
			}
		}
		if ref := n.referenceTo(f.table); ref != "" && id != nil && len(n.positions()) == 0 {
			starts = append(starts, option("Leave the table as it is, and send the rows that "+n.Name+" does not list.", "--read-only", "--start", "beginning", "--where",
				fmt.Sprintf("NOT EXISTS (SELECT 1 FROM %s d WHERE d.%s = t.%s)", f.table.sql().qualified(n.Name), f.table.sql().quoted(ref), f.table.sql().quoted(id.Name))).withBacklog(true))
		}
	}
	return seen, starts
}
