package schema

import (
	"cmp"
	"fmt"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/protocol"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// RecordedProtocol selects the highest protocol whose relays have converted the outbox, or 0.
const RecordedProtocol = `SELECT coalesce(max(lowest), 0) FROM {{outbox_release}}`

// Convert implements storeapi.Leaser.Convert. recorded runs [RecordedProtocol], and transact runs
// statements in one transaction. Both expand the names.
func Convert(dialect outbox.Dialect, recorded func() (int, error), transact func(statements []string) error) error {
	number, err := recorded()
	if err != nil || number >= protocol.Number {
		return cmp.Or(err, protocol.Check(number))
	}
	sql, err := sqldialect.Pick(conversions, dialect)
	if err != nil {
		return err
	}
	// This comes first, so that a second relay waits here and then changes nothing.
	statements := []string{fmt.Sprintf(`INSERT INTO {{outbox_release}} (feature, lowest) VALUES ('protocol %[1]d', %[1]d)`, protocol.Number)}
	if number < protocol.Converted {
		statements = append(statements, sql.statements()...)
	}
	err = transact(statements)
	if err != nil {
		if number, _ := recorded(); number == protocol.Number { // another relay was faster
			return nil
		}
	}
	return err
}

// conversion has the parts of the statements that differ between the dialects.
type conversion struct {
	// held is the condition by which an index finds the outbox's held rows.
	held string
	// by names that column, and year1971 is a time.
	by, year1971 string
	// position is the function that finds a text in another.
	position string
	// setFailures gives the outbox's rows that meet a condition the value of an expression.
	setFailures string
}

const updateFailures = `UPDATE {{outbox}} SET failures = %s WHERE %s`

var conversions = map[outbox.Dialect]conversion{
	outbox.Postgres: {"held IS NOT NULL", "by", "'1971-01-01'", "strpos", updateFailures},
	outbox.MySQL:    {"state = 2", "`by`", "'1971-01-01'", "instr", updateFailures},
	outbox.SQLite: {
		"held IS NOT NULL", "by", "31536000000", "instr",
		`INSERT OR REPLACE INTO {{outbox_failure}} (failed_id, failures) SELECT id, %s FROM {{outbox}} WHERE %s`,
	},
}

func (c conversion) statements() []string {
	// A long wait was part of the last error: "…: asked to wait until TIME (held at TIME): …".
	const waits = `held = 'retry' AND last_error LIKE 'failed % without using an attempt: asked to wait until % (held at %'`
	timeAt := func(offset int) string {
		return fmt.Sprintf("substr(last_error, %s(last_error, 'asked to wait until ') + %d, 24)", c.position, offset)
	}
	wait := fmt.Sprintf(`replace(replace('{"wait":{"until":"UNTIL","held":"HELD"}}', 'UNTIL', %s), 'HELD', %s)`, timeAt(20), timeAt(54))
	return []string{
		// The row 1000 and these false pauses kept out the releases without branches.
		`DELETE FROM {{version}} WHERE version = 1000`,
		`DELETE FROM {{control}} WHERE kind = 'topic' AND ` + c.by + ` = '` + storeapi.RecordAuthor + `'`,
		// For the same reason, a copy was blocked although it waited for a retry, or was due in 1970 behind another.
		`UPDATE {{outbox}} SET held = CASE WHEN retry_at IS NULL THEN 'behind' ELSE 'retry' END
		WHERE ` + c.held + ` AND held = 'blocked' AND ` + IsCopy + ` AND (retry_at IS NOT NULL OR available_at < ` + c.year1971 + `)`,
		// Conditions were written after their record, so they may be outdated. The routes supply them again.
		`UPDATE {{outbox_condition}} SET branches = ''`,
		fmt.Sprintf(c.setFailures, wait, c.held+" AND "+waits),
		`UPDATE {{hold}} SET failures = ` + wait + ` WHERE ` + waits,
	}
}
