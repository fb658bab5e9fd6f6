package capture

import (
	"context"
	"database/sql"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// surveyor is one kind of database's SQL for finding the rows that a trigger or a connector does not see.
type surveyor struct {
	// describeLog fills in what only this kind of database has.
	describeLog func(ctx context.Context, d *Database, publication string, log *Log) error
	// written returns the condition that a table may ever have had a row. freshStatistics runs first, unless it is "".
	written         func(TableName) string
	freshStatistics string
	// text returns the expression for the text of a quoted column.
	text func(column string) string
	// digest is the expression for the SHA-256 of bytes.
	digest sqldialect.Template
	// missedRow returns the expressions for the id and the payload's digest in the record of a miss. Each is NULL
	// if the trigger could not read it. payloadDigest is that digest in the row NEW, and is empty for a
	// NULL payload. Both are nil if triggers record no misses.
	missedRow     func(id, payload *Column) string
	payloadDigest func(*Column) string
	// address returns the means to find a row again within one transaction. isolation keeps them valid.
	address   func(primaryKey []*Column) address
	isolation sql.IsolationLevel
	// insertOrder is the order of insertion as far as the database knows it without a column, or "".
	insertOrder string
	// sortsResult is a last term for the ORDER BY of a table with a JSON column, or "".
	sortsResult string
	// asTrigger gives the session the settings of a trigger, and asBefore takes them back. asBefore is "" if the transaction's end does that.
	asTrigger, asBefore string
}

// address identifies the rows of a table. Its zero value stands for a table whose rows cannot be told apart.
type address struct {
	// of is the expression for a row's address, and order sorts by it.
	of, order string
	// among returns the condition that a row has one of these addresses.
	among func(addresses []string) string
}

var surveyors = map[outbox.Dialect]surveyor{outbox.Postgres: postgresSurveyor, outbox.MySQL: mysqlSurveyor}

func (d *Database) surveyor() surveyor { return surveyors[d.dialect] }

// expand fills in the names of Postrider's tables.
func (d *Database) expand(text string) string { return d.names.Expand(d.dialect, text) }
