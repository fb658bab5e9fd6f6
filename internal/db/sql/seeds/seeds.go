// Package seeds reports missing seed rows, which the migrations insert. A schema-only dump
// lacks them, and a test cleaner deletes them.
package seeds

import (
	"fmt"

	"github.com/postrider/postrider/relay/driver"
)

// Lanes returns a finding if the table of lanes has fewer rows than it should.
func Lanes(table string, have, want int64) []driver.Finding {
	if have >= want {
		return nil
	}
	return []driver.Finding{{
		Problem: fmt.Sprintf("table %s has %d of its %d rows: events of the missing lanes are not delivered", table, have, want),
		Hint:    `run "postrider migrate up", which restores them`,
	}}
}
