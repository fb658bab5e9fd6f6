package mysql

import (
	"context"
	"database/sql/driver"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
	"github.com/postrider/postrider/internal/db/sql/reconnect"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/store/internal/rules"
	"github.com/postrider/postrider/store/internal/sqlscan"
	"github.com/postrider/postrider/store/internal/written"
	"github.com/postrider/postrider/store/internal/xslices"
)

var _ storeapi.Resolver = (*Store)(nil)

// Resolve implements [storeapi.Resolver]. The operator's query runs in a read-only
// transaction, over connections that nothing else waits for, and as a prepared
// statement: the server takes one statement alone, and tells a question mark in a text
// from the one that stands for the ids.
func (s *Store) Resolve(ctx context.Context, query string, ids []storeapi.RowID, row func(storeapi.RowID, []byte) error) (string, error) {
	list := rules.Integers(ids)
	return writtenOutbox(ctx, s.db, ids).Resolve(query, row, func(query string, row written.Row) (string, error) {
		return s.resolve(ctx, query, list, func(id any, payload []byte) error {
			n, ok := id.(int64)
			if !ok {
				return errclass.Hint(errors.New("its first column is no id"), "select the id first: an integer")
			}
			return row(storeapi.IntID(n), payload)
		})
	})
}

// queryColumnsForCopies lists the outbox's schema and columns if one of the ids is that of a copy.
//
// Index: the primary key. Locks: none.
//
// ids (idList).
const queryColumnsForCopies = `
SELECT TABLE_SCHEMA, COLUMN_NAME FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = {{text:schema}} AND TABLE_NAME = {{text:outbox}}
	AND EXISTS (SELECT 1 FROM ` + withIDs + ` WHERE ` + schema.IsCopy + `) ORDER BY ORDINAL_POSITION`

// queryDefinitions returns the application's views and functions that a list names.
//
// Index: none, in the catalog. Locks: none.
//
// names, names.
const queryDefinitions = `
SELECT VIEW_DEFINITION FROM information_schema.VIEWS WHERE TABLE_SCHEMA NOT IN ('sys', 'mysql') AND FIND_IN_SET(CAST(LOWER(TABLE_NAME) AS BINARY), ?)
UNION ALL
SELECT ROUTINE_DEFINITION FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA <> 'sys' AND FIND_IN_SET(CAST(LOWER(ROUTINE_NAME) AS BINARY), ?)`

func writtenOutbox(ctx context.Context, db *client, ids []storeapi.RowID) written.Outbox {
	return written.Outbox{
		Dialect: sqldialect.MySQL, Syntax: sqlscan.MySQL, Table: db.cfg.Names.Table, Topic: "SUBSTRING_INDEX(topic, x'1f40', 1)",
		Describe: func() (database string, columns []string, err error) {
			refs := xslices.Map(ids, func(id storeapi.RowID) *storeapi.Ref { return &storeapi.Ref{ID: id} })
			err = db.run(ctx, work, bind(db.cfg.expand(queryColumnsForCopies), idList(refs)), func(v row) error {
				database, columns = text(v[0]), append(columns, text(v[1]))
				return nil
			})
			return database, columns, wrap("resolve payloads", err)
		},
		Definitions: func(names string) (found []string, err error) {
			err = db.run(ctx, work, bind(queryDefinitions, bytesValue(names), bytesValue(names)), readAll(&found, text))
			return found, wrap("resolve payloads", err)
		},
	}
}

// ResolveUUIDs is Resolve for a table beside ours whose ids are uuids, as texts or as
// their 16 bytes. The query is given each in all four spellings, with hyphens and
// without, in either case.
func (s *Store) ResolveUUIDs(ctx context.Context, query string, ids []storeapi.RowID, row func(storeapi.RowID, []byte) error) (string, error) {
	list := rules.UUIDTexts(ids)
	return s.resolve(ctx, query, list, func(id any, payload []byte) error {
		b, _ := id.([]byte)
		if len(b) != 16 {
			b, _ = hex.DecodeString(strings.ReplaceAll(string(b), "-", "")) // what is no uuid has another length
		}
		if len(b) != 16 {
			return errclass.Hint(errors.New("its first column is no id"), "select the id first: a uuid")
		}
		return row(storeapi.RowID{Hi: binary.BigEndian.Uint64(b), Lo: binary.BigEndian.Uint64(b[8:])}, payload)
	})
}

func (s *Store) resolve(ctx context.Context, query string, ids any, pass func(id any, payload []byte) error) (server string, err error) {
	open := s.db.opened.Load()
	if open == nil {
		return "", errNotOpen
	}
	list, err := json.Marshal(ids)
	if err != nil {
		return "", err
	}
	var refusal error
	err = s.db.bounded(ctx, resolves, func(ctx context.Context, c *conn) error {
		limit := s.db.cfg.StatementTimeout
		if deadline, ok := ctx.Deadline(); ok { // the server gives up first: its answer says why
			limit = max(time.Until(deadline)*9/10, time.Millisecond)
		}
		err := c.query(ctx, fmt.Sprintf(beginResolve, limit.Milliseconds(), limit.Seconds(), identityOf(open.server)), func(v row) error {
			if server = text(v[0]); isReadOnly(variable(v[1])) {
				return errReadOnly
			}
			return nil
		})
		if err != nil {
			return err
		}
		if err := c.answers(ctx, query, string(list), pass); reconnect.MayHelp(err) {
			refusal = err
			return err // the pool needs the code that explainQuery removes
		} else if err != nil {
			return explainQuery(err)
		}
		return c.query(ctx, "COMMIT")
	})
	if refusal != nil {
		err = explainQuery(refusal)
	}
	return server, wrap("resolve payloads", err)
}

// beginResolve begins a read-only transaction that says whose it is. Each of the
// servers reads its own of the limits: in milliseconds that of MySQL, in seconds that of
// MariaDB.
const beginResolve = `SET SESSION /*!80000 max_execution_time = %d */ /*M! max_statement_time = %f */;
	SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION READ ONLY;
	SELECT %s, @@global.read_only`

// answers runs an operator's query and passes its rows on.
func (c *conn) answers(ctx context.Context, query, ids string, pass func(id any, payload []byte) error) (err error) {
	prepared, err := c.driver.(driver.ConnPrepareContext).PrepareContext(ctx, query)
	if err != nil {
		return err
	}
	defer prepared.Close() //nolint:errcheck // the connection tells, if it matters
	if n := prepared.NumInput(); n != 1 {
		return errclass.Hint(fmt.Errorf("it has %d parameters", n), "write one ? in it, for the ids")
	}
	rows, err := prepared.(driver.StmtQueryContext).QueryContext(ctx, []driver.NamedValue{{Ordinal: 1, Value: ids}})
	if err != nil {
		return err
	}
	defer func() {
		if closing := rows.Close(); err == nil {
			err = closing
		}
	}()
	values := make(row, len(rows.Columns()))
	if len(values) != 2 {
		return errclass.Hint(fmt.Errorf("it returns %d columns", len(values)), "select two: id and payload")
	}
	for {
		if err := rows.Next(values); err == io.EOF { //nolint:errorlint // drivers return it as it is
			return nil
		} else if err != nil {
			return err
		}
		if values[0] == nil {
			return errclass.Hint(errors.New("it returned a row without an id"), "let an outer join begin with the outbox")
		}
		payload, ok := values[1].([]byte)
		if !ok && values[1] != nil {
			return errclass.Hint(errors.New("its second column is no payload"), "cast it to CHAR or BINARY")
		}
		if err := pass(values[0], payload); err != nil {
			return err
		}
	}
}

// explainQuery leaves of what a server says about an operator's query what cannot quote
// a row, and says what to do. The result is no longer the server's error: that a query
// wanted to write does not mean that the server is a replica.
func explainQuery(err error) error {
	const slow = "make the query faster, or raise relay.publish_timeout: it has half of that"
	code := mysqlserver.Kind(err)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return errclass.Hint(err, slow)
	case code == sqlcode.None, code != sqlcode.ReadOnly && isStale(err):
		return err
	case code == sqlcode.ReadOnly:
		return errclass.Hint(errors.New(err.Error()), "the query may only read")
	case code.In(sqlcode.Timeout, sqlcode.Interrupted):
		return errclass.Hint(errors.New(err.Error()), slow)
	case code == sqlcode.Denied:
		return errclass.Misconfigured(errclass.Hint(errors.New(err.Error()), "grant the relay's user SELECT on what the query reads"))
	case code.In(sqlcode.NoTable, sqlcode.NoColumn, sqlcode.Syntax, sqlcode.WrongType):
		return errclass.Misconfigured(errors.New(err.Error()))
	}
	return errclass.Hint(errors.New(plain(err).Error()), "run the query by hand: the server's message is left out here, since it may quote data")
}
