package adopted

// The relay sorts an adopted table by one column. If the application chooses its values, a key's
// events can be sent out of order, and a read-only mapping can skip rows. Nothing shows that
// afterwards, so such a table is relayed only if the mapping accepts the risk.

import (
	"fmt"
	"regexp"

	"github.com/postrider/postrider/store/adopted/internal/dialect"
	"github.com/postrider/postrider/store/adopted/internal/mapping"
)

// checkProofs refuses a risk that the mapping has not accepted.
func (sess *session) checkProofs() error {
	const remedies = "add a column that an uncached sequence fills, and map it as order_by; or, " + captureHint + "; or accept that in the mapping with "
	if risk := sess.riskOfSkips(); risk != "" {
		return mapping.Refuse(remedies+"accept_skips: true", "%s", risk)
	}
	if risk := sess.riskOfDisorder(); risk != "" {
		return mapping.Refuse(remedies+"accept_disorder: true", "%s", risk)
	}
	return nil
}

// clockDefault matches the default of a column that the database's clock fills.
var clockDefault = regexp.MustCompile(`(?i)\b(now|sysdate|unixepoch|localtimestamp|current_date|curdate|(current|utc|unix|clock|statement|transaction)_timestamp)\b`)

// riskOfSkips says why a read-only mapping could pass a row without sending it, or is empty.
func (sess *session) riskOfSkips() string {
	if sess.cursor == nil || sess.cursor.Position.None() || sess.table.Mapping.AcceptSkips {
		return ""
	}
	c := sess.cursor.Position.Column
	if c.Rising || c.Type == dialect.TransactionID || clockDefault.MatchString(c.Default) {
		return ""
	}
	return fmt.Sprintf("column %q gives the order, but neither an uncached sequence nor the database's clock fills it: a new row with a low value would never be sent", c.Name)
}

// riskOfDisorder says why the events of a key could be sent out of order, or is empty.
func (sess *session) riskOfDisorder() string {
	t, m := sess.table, sess.table.Mapping
	if m.Key == "" || m.AcceptDisorder {
		return ""
	}
	subject := wholeColumns(m.Topic, m.Key)
	if t.Catalog.IsUnique(subject...) { // each key has one event
		return ""
	}
	by := t.Column(t.OrderColumn())
	if by.Name == "" {
		by = t.ID.Key[0]
	}
	// Such an index makes the writers of a key take turns, as in an event store.
	countsEachKey := m.OrderBy != "" && t.Catalog.IsUnique(append(subject, by.Name)...) && !t.Catalog.IsUnique(by.Name)
	// A column rises if it is an identity column, has a nextval default or AUTO_INCREMENT, or is SQLite's
	// INTEGER PRIMARY KEY. Package usertable has PostgreSQL's further conditions.
	if by.Rising || countsEachKey {
		return ""
	}
	return fmt.Sprintf("column %q gives the order, but no uncached sequence fills it: the events of a key could be sent out of order", by.Name)
}

// wholeColumns returns the columns that some values of a mapping contain, apart from JSON paths.
func wholeColumns(values ...string) (columns []string) {
	for _, text := range values {
		terms, _ := mapping.ParseValue(text) // Validate has seen it
		for _, term := range terms {
			if term.Column != "" && term.Path == nil {
				columns = append(columns, term.Column)
			}
		}
	}
	return columns
}
