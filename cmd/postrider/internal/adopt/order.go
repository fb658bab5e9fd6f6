package adopt

import (
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted"
)

// AskAboutOrder returns the question for a proposal whose order nothing proves, or nil. The answers
// that remove the risk come first.
func AskAboutOrder(t *Table, p Proposal, tried adopted.Preview) Questions {
	q, accept := Question{Text: "What proves the order of the rows?"}, option("Nothing does. Accept the risk.")
	if tried.Skips != "" {
		q.Seen, accept.Args = append(q.Seen, tried.Skips), append(accept.Args, "--accept-skips")
	}
	if tried.Disorder != "" {
		q.Seen, accept.Args = append(q.Seen, tried.Disorder), append(accept.Args, "--accept-disorder")
	}
	if q.Seen == nil {
		return nil
	}
	column := sequenceName(t)
	if t.Dialect == outbox.SQLite {
		q.Options = []Option{option("A sequence. First make the table anew with "+column+" INTEGER PRIMARY KEY AUTOINCREMENT.", "--order-by", column), accept}
		return Questions{q}
	}
	statement := fmt.Sprintf("ALTER TABLE %s %s", newWeak(t, p.Mapping).table(), t.sql().addSequence(column))
	q.Options = []Option{
		option("A sequence. Once no row is unsent, run this statement, which rewrites the table: "+statement, "--order-by", column),
		option("A trigger that copies each new row into Postrider's outbox. Follow docs/guides/capture.md instead of adopting the table."),
		accept,
	}
	return Questions{q}
}

// sequenceName returns a name for a new column with a sequence. MySQL and SQLite ignore its case.
func sequenceName(t *Table) string {
	name := "seq"
	for slices.ContainsFunc(t.Columns, func(c Column) bool { return strings.EqualFold(c.Name, name) }) {
		name = "outbox_" + name
	}
	return name
}
