package capture

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// rowScan reads the rows of a captured table in the order of their insertion.
type rowScan struct {
	table   TableName
	address address
	// query returns the address, the id, the key and, if it is needed, the payload's digest of each row that meets where.
	query, where string
	// id is the expression for the text of a row's id.
	id string
	// order is the SQL of the order, and described says it in words. That is "" if the order is unknown.
	order, described string
}

var (
	integerType = regexp.MustCompile(`^(tiny|small|medium|big)?int[248]?( unsigned)?$`)
	timeType    = regexp.MustCompile(`^(timestamp(tz)?|datetime)$`)
	// creationTime matches the usual names of a time that is set once, when the row is written.
	creationTime = regexp.MustCompile(`(?i)creat|occur|insert|^(event_?)?(time(stamp)?|at|ts)$`)
)

// newRowScan sorts by orderBy, or else by the best evidence that the table has: a column that the
// database numbers, a time of creation, an integer id, and the database's own record.
func newRowScan(ctx context.Context, d *Database, table TableName, c config.Capture, where, orderBy string, withDigest bool) (*rowScan, error) {
	columns, err := d.Columns(ctx, table)
	if err != nil {
		return nil, err
	}
	var primaryKey []*Column
	var numbered, created, id, lastTerm string
	s := d.surveyor()
	for _, column := range slices.SortedFunc(maps.Values(columns), func(a, b *Column) int { return a.Number - b.Number }) {
		if column.Primary {
			primaryKey = append(primaryKey, column)
		}
		if column.Type == "json" {
			lastTerm = s.sortsResult
		}
		switch quoted := d.sql.Quote(column.Name); {
		case column.Serial:
			numbered = cmp.Or(numbered, quoted)
		case timeType.MatchString(column.Type) && creationTime.MatchString(column.Name):
			created = cmp.Or(created, quoted)
		case column.Name == c.ID && integerType.MatchString(column.Type):
			id = quoted
		}
	}
	r := &rowScan{table: table, address: s.address(primaryKey), where: "(" + where + "\n)"}
	order := nonEmpty(cmp.Or(orderBy, numbered))
	if order == nil {
		order = nonEmpty(created, id)
	}
	if r.described = strings.Join(order, ", "); r.described == "" && s.insertOrder != "" {
		r.described = "the transaction that last wrote each row"
	}
	if order = append(order, nonEmpty(s.insertOrder, r.address.order)...); order != nil {
		order = append(order, nonEmpty(lastTerm)...)
	}
	r.order = cmp.Or(strings.Join(order, ", "), "NULL")
	text := func(column string) string {
		if column == "" {
			return "''"
		}
		return "coalesce(" + s.text(d.sql.Quote(column)) + ", '')"
	}
	r.id = text(c.ID)
	digest := "''"
	if payload := columns[c.Payload]; withDigest && payload != nil {
		digest = s.payloadDigest(payload)
	}
	from, err := ownRows(ctx, d, table)
	r.query = fmt.Sprintf("SELECT %s AS postrider_address, %s AS postrider_id, %s AS postrider_key, %s AS postrider_digest FROM %s AS NEW WHERE %s ORDER BY %s",
		cmp.Or(r.address.of, "''"), text(c.ID), text(c.Key), digest, from, r.where, r.order)
	return r, err
}

func nonEmpty(texts ...string) (kept []string) {
	for _, text := range texts {
		if text != "" {
			kept = append(kept, text)
		}
	}
	return kept
}
