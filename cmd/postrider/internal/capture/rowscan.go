package capture

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/sql/sqldialect"
	"github.com/postrider/postrider/relay"
)

// rowScan reads the rows of a captured table in the order of their insertion.
type rowScan struct {
	table   TableName
	address address
	// query returns the address, the id, the key and, if it is needed, the payload's digest of each row that meets where.
	query, where string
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
	var numbered, created, id string
	s := d.surveyor()
	err = sqldialect.Each(ctx, d.db, s.keys, []any{table.Schema, table.Name}, func(scan sqldialect.Scan) error {
		var name string
		var inKey, isNumbered bool
		if err := scan(&name, &inKey, &isNumbered); err != nil || columns[name] == nil {
			return cmp.Or(err, errors.New("its columns have just changed"))
		}
		if inKey {
			primaryKey = append(primaryKey, columns[name])
		}
		switch quoted := d.sql.Quote(name); {
		case isNumbered:
			numbered = cmp.Or(numbered, quoted)
		case timeType.MatchString(columns[name].Type) && creationTime.MatchString(name):
			created = cmp.Or(created, quoted)
		case name == c.ID && integerType.MatchString(columns[name].Type):
			id = quoted
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	r := &rowScan{table: table, address: s.address(primaryKey), where: "(" + where + "\n)"}
	order := nonEmpty(cmp.Or(orderBy, numbered))
	if order == nil {
		order = nonEmpty(created, id)
	}
	if r.described = strings.Join(order, ", "); r.described == "" && s.insertOrder != "" {
		r.described = "the transaction that last wrote each row"
	}
	r.order = cmp.Or(strings.Join(append(order, nonEmpty(s.insertOrder, r.address.order)...), ", "), "NULL")
	text := func(column string) string {
		if column == "" {
			return "''"
		}
		return "coalesce(" + s.text(d.sql.Quote(column)) + ", '')"
	}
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

// choice is the rows that a backfill writes.
type choice struct {
	Filled
	addresses []string
	// keys says of each key whether it has a chosen row, and seen counts the rows by their key and id.
	keys map[string]bool
	seen map[[2]string]int
}

const sampleIDs = 5

// choose takes each row for which isMissed holds, and all later rows of its key whose events are not dead.
func (r *rowScan) choose(ctx context.Context, tx *sql.Tx, known map[string]knownEvent, isMissed func(id, key, payload string) bool) (choice, error) {
	rows, chosen := map[string]int{}, map[string]bool{} // by key; rows only if the order is unknown
	c := choice{Filled: Filled{Table: r.table, Order: r.described}, keys: chosen, seen: map[[2]string]int{}}
	err := sqldialect.Each(ctx, tx, r.query, nil, func(scan sqldialect.Scan) error {
		var address, id, key, payload string
		if err := scan(&address, &id, &key, &payload); err != nil {
			return err
		}
		if c.Rows++; r.described == "" {
			rows[key]++
		}
		switch c.seen[[2]string{key, id}]++; {
		case isMissed(id, key, payload):
			if c.Missed++; id != "" && len(c.Sample) < sampleIDs {
				c.Sample = append(c.Sample, id)
			}
			chosen[key] = key != "" // events without a key have no order
		case chosen[key] && !known[strings.ToLower(id)].dead:
			c.Later++
		default:
			return nil
		}
		c.addresses = append(c.addresses, address)
		return nil
	})
	for key, ordered := range chosen {
		if err == nil && ordered && rows[key] > 1 {
			err = relay.Hint(errors.New("a key has several rows, and no column is known to give their order"),
				"name one with --order-by; if the table has none, naming its id sends the rows in an arbitrary order")
		}
	}
	if r.address.among == nil && c.Missed > 0 { // all rows are written, because none can be singled out
		c.Later = c.Rows - c.Missed
	}
	return c, err
}

// copy writes the chosen rows with a statement of [Database.CopyRows] whose condition is the placeholder.
func (r *rowScan) copy(ctx context.Context, tx *sql.Tx, statement string, c choice) error {
	run := func(condition string, rows int) error {
		result, err := tx.ExecContext(ctx, strings.Replace(statement, placeholder, condition, 1))
		if err != nil {
			return err
		}
		n, err := result.RowsAffected()
		if err == nil && n < int64(rows) {
			err = relay.Hint(errors.New("rows were deleted or changed while they were copied, so none was written"), "run the command again")
		}
		return err
	}
	if r.address.among == nil && c.Missed > 0 {
		return run(r.where, c.Rows)
	}
	for chunk := range slices.Chunk(c.addresses, chunkRows) {
		if err := run(r.address.among(chunk), len(chunk)); err != nil {
			return err
		}
	}
	return nil
}
