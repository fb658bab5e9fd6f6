// Package written lets the query of a route's resolve see the topic that the application wrote.
//
// A branch's copy is stored under a topic that ends with the branch's name. A query that compares
// that topic finds nothing, and its NULL would be sent as a tombstone. So the query gets a common
// table expression that has the outbox's name and the written topics:
//
//	WITH outbox AS (SELECT id, …, <written topic> AS topic FROM schema.outbox) <query>
//
// Such an expression has no primary key for GROUP BY and takes no index hint. It is therefore added
// only for copies, and only if the query may read the topic.
package written

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/store/internal/sqlscan"
)

// Outbox is what a store tells about its table for one batch.
type Outbox struct {
	Dialect *sqldialect.Dialect
	Syntax  sqlscan.Syntax
	Table   string
	// Topic is the expression for the written topic.
	Topic string
	// Inline has the words that keep the database from materializing a common table expression.
	Inline string
	// Describe returns the table's schema and columns if the batch has a copy, and otherwise no columns.
	Describe func() (schema string, columns []string, err error)
	// Definitions returns the SQL of the views and functions that have one of some names, which are in
	// lower case and separated by commas. A definition that the relay may not read is empty.
	Definitions func(names string) ([]string, error)
}

// Row takes a row of the query's result.
type Row = func(id storeapi.RowID, payload []byte) error

var errIndirect = errclass.Hint(
	errors.New("it returned NULL for a branch's copy through a view or a function, which may have read the copy's topic in place of the written one"),
	"select from the outbox table in the query itself, and pass its columns to your function or join them to your view")

// Resolve gives run the query in the form that the batch needs.
func (o Outbox) Resolve(query string, row Row, run func(query string, row Row) (server string, err error)) (server string, err error) {
	tokens := o.Syntax.Scan(query)
	names := o.namesIn(tokens)
	if len(names) == 0 {
		return o.resolveIndirect(query, row, run)
	}
	if mayReadTopic(tokens, names) {
		schema, columns, err := o.Describe()
		if err != nil {
			return "", err
		}
		if len(columns) > 0 {
			query = o.withShadow(o.unqualified(query, tokens, schema), schema, columns)
		}
	}
	return run(query, row)
}

// resolveIndirect runs a query that does not name the outbox, and refuses tombstones that a copy's
// topic may have caused.
func (o Outbox) resolveIndirect(query string, row Row, run func(string, Row) (string, error)) (server string, err error) {
	var tombstones bool
	server, err = run(query, func(id storeapi.RowID, payload []byte) error {
		tombstones = tombstones || payload == nil
		return row(id, payload)
	})
	if err != nil || !tombstones {
		return server, err
	}
	_, columns, err := o.Describe()
	if len(columns) == 0 {
		return server, err
	}
	return server, o.checkDefinitions(o.Syntax.Scan(query))
}

// checkDefinitions follows a query's views and functions. It returns errIndirect unless it finds
// the outbox in them, and none reads its topic.
func (o Outbox) checkDefinitions(tokens sqlscan.Tokens) error {
	asked, result := map[string]bool{}, errIndirect
	for len(tokens) > 0 {
		var names []string
		for _, token := range tokens {
			if !asked[token.Text] {
				asked[token.Text] = true
				names = append(names, token.Text)
			}
		}
		definitions, err := o.Definitions(strings.Join(names, ","))
		if err != nil {
			return err
		}
		tokens = nil
		for _, definition := range definitions {
			body := o.Syntax.Scan(definition)
			uses := o.namesIn(body)
			if len(body) == 0 || len(uses) > 0 && mayReadTopic(body, uses) {
				return errIndirect
			}
			if len(uses) > 0 {
				result = nil
			}
			tokens = append(tokens, body...)
		}
	}
	return result
}

// namesIn returns the outbox's name and the word after each of its uses, which may be an alias.
func (o Outbox) namesIn(tokens sqlscan.Tokens) (names []string) {
	for i, token := range tokens {
		if !strings.EqualFold(token.Text, o.Table) || tokens.At(i+1) == "." {
			continue
		}
		alias := tokens.At(i + 1)
		if alias == "as" {
			alias = tokens.At(i + 2)
		}
		names = append(names, token.Text, alias)
	}
	return names
}

// mayReadTopic reports whether a query names the column, or uses whole rows of a table with one of the names.
func mayReadTopic(tokens sqlscan.Tokens, names []string) bool {
	for i, token := range tokens {
		before, after := tokens.At(i-1), tokens.At(i+1)
		inList := slices.Contains([]string{"select", "distinct", ","}, before)
		allColumns := token.Text == "*" && (inList || before == "." && slices.Contains(names, tokens.At(i-2)))
		wholeRow := slices.Contains(names, token.Text) && after != "." && (inList || before == "(" || after == ":")
		if token.Text == "topic" || token.Text == "natural" || allColumns || wholeRow {
			return true
		}
	}
	return false
}

// unqualified removes the schema before the outbox's name, which would bypass the expression.
func (o Outbox) unqualified(query string, tokens sqlscan.Tokens, schema string) string {
	for i, token := range slices.Backward(tokens) {
		if strings.EqualFold(token.Text, o.Table) && tokens.At(i-1) == "." && strings.EqualFold(tokens.At(i-2), schema) {
			query = query[:tokens[i-2].Start] + " " + query[token.Start:]
		}
	}
	return query
}

// withShadow makes the expression the first of the query.
func (o Outbox) withShadow(query, schema string, columns []string) string {
	list := make([]string, len(columns))
	for i, column := range columns {
		list[i] = o.Dialect.Quote(column)
		if column == "topic" {
			list[i] = o.Topic + " AS topic"
		}
	}
	table := o.Dialect.Quote(o.Table)
	shadow := fmt.Sprintf(" %s AS %s (SELECT %s FROM %s.%s)", table, o.Inline, strings.Join(list, ", "), o.Dialect.Quote(schema), table)
	tokens := o.Syntax.Scan(query)
	if tokens.At(0) != "with" {
		return "WITH" + shadow + " " + query
	}
	at := tokens[0].End
	if tokens.At(1) == "recursive" {
		at = tokens[1].End
	}
	return query[:at] + shadow + "," + query[at:]
}
