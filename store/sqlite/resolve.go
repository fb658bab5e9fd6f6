package sqlite

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	sqlite3 "modernc.org/sqlite/lib"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/store/internal/rules"
	"github.com/postrider/postrider/store/internal/sqlscan"
	"github.com/postrider/postrider/store/internal/written"
)

// Resolve implements [storeapi.Resolver]. The operator's queries have connections of
// their own, which can only read, and are not tried again here: a row that was
// passed on cannot be taken back.
func (s *Store) Resolve(ctx context.Context, query string, ids []storeapi.RowID, row func(storeapi.RowID, []byte) error) (string, error) {
	list := intList(rules.Integers(ids))
	return writtenOutbox(ctx, s.db, list).Resolve(query, row, func(query string, row written.Row) (string, error) {
		return s.resolve(ctx, query, list, func(id any, payload []byte) error {
			n, ok := id.(int64)
			if !ok {
				return errclass.Hint(errors.New("its first column is no id"), "select the id first: an integer")
			}
			return row(storeapi.IntID(n), payload)
		})
	})
}

// selectColumnsForCopies lists the columns of the table ?2 if one of the ids ?1 is that of a copy.
const selectColumnsForCopies = `SELECT name FROM pragma_table_xinfo(?2)
	WHERE EXISTS (SELECT 1 FROM {{outbox}} WHERE id IN (SELECT value FROM json_each(?1)) AND ` + schema.IsCopy + `) ORDER BY cid`

// selectDefinitions returns the views that the list ?1 names.
const selectDefinitions = `SELECT sql FROM sqlite_master WHERE type = 'view' AND instr(',' || ?1 || ',', ',' || lower(name) || ',')`

func writtenOutbox(ctx context.Context, db *client, ids string) written.Outbox {
	return written.Outbox{
		Dialect: sqldialect.SQLite, Syntax: sqlscan.SQLite, Table: db.cfg.Names.Table, Inline: "NOT MATERIALIZED",
		Topic: "CAST(substr(topic, 1, instr(topic || char(31, 64), char(31, 64)) - 1) AS TEXT)",
		Describe: func() (_ string, columns []string, err error) {
			err = db.read(ctx, func(tx transaction) (err error) {
				columns, err = readColumn[string](ctx, tx, db.sql(selectColumnsForCopies), ids, db.cfg.Names.Table)
				return err
			})
			return db.cfg.Names.Schema, columns, db.explain("resolve payloads of outbox", err)
		},
		Definitions: func(names string) (found []string, err error) {
			err = db.read(ctx, func(tx transaction) (err error) {
				found, err = readColumn[string](ctx, tx, selectDefinitions, names)
				return err
			})
			return found, db.explain("resolve payloads of outbox", err)
		},
	}
}

// ResolveUUIDs is Resolve for a table beside ours whose ids are uuids, as texts. The
// query is given each in all four spellings, with hyphens and without, in either case.
func (s *Store) ResolveUUIDs(ctx context.Context, query string, ids []storeapi.RowID, row func(storeapi.RowID, []byte) error) (string, error) {
	list := rules.UUIDTexts(ids)
	all, err := json.Marshal(list)
	if err != nil {
		return "", err
	}
	return s.resolve(ctx, query, string(all), func(id any, payload []byte) error {
		text, _ := id.(string)
		b, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
		if err != nil || len(b) != 16 {
			return errclass.Hint(errors.New("its first column is no id"), "select the id first: a uuid")
		}
		return row(storeapi.RowID{Hi: binary.BigEndian.Uint64(b), Lo: binary.BigEndian.Uint64(b[8:])}, payload)
	})
}

func (s *Store) resolve(ctx context.Context, query, ids string, row func(id any, payload []byte) error) (string, error) {
	p, err := s.db.connections()
	if err != nil {
		return "", s.db.explain("resolve payloads of outbox", err)
	}
	before := s.db.seen()
	var server string
	var failed error
	err = s.db.snapshot(ctx, p.resolve, func(tx transaction) error {
		if _, err := s.db.witness(ctx, tx, before); err != nil {
			return err
		}
		server = s.db.identity()
		failed = answers(ctx, tx, query, ids, row)
		return failed
	}, minimum{"query_only", 1})
	if failed != nil {
		return server, explainQuery(failed)
	}
	return server, s.db.explain("resolve payloads of outbox", err)
}

func answers(ctx context.Context, tx transaction, query, ids string, row func(id any, payload []byte) error) error {
	rows, err := tx.QueryContext(ctx, query, ids)
	if err != nil {
		return err
	}
	defer rows.Close() //nolint:errcheck // Err tells
	if columns, err := rows.Columns(); err == nil && len(columns) != 2 {
		return errclass.Hint(fmt.Errorf("it returns %d columns", len(columns)), "select two: id and payload")
	}
	for rows.Next() {
		var id, value any
		if err := rows.Scan(&id, &value); err != nil {
			return err
		}
		if id == nil {
			return errclass.Hint(errors.New("it returned a row without an id"), "let an outer join begin with the outbox")
		}
		var payload []byte
		switch v := value.(type) {
		case nil:
		case string:
			payload = []byte(v)
		case []byte:
			payload = append([]byte{}, v...) // an empty one is not NULL
		default:
			return errclass.Hint(errors.New("its second column is no payload"), "cast it to TEXT or BLOB")
		}
		if err := row(id, payload); err != nil {
			return err
		}
	}
	return rows.Err()
}

// explainQuery says what to do about a query that failed.
func explainQuery(err error) error {
	if errorCode(err) == sqlite3.SQLITE_ERROR {
		return errclass.Misconfigured(err)
	}
	if errorCode(err)&0xff == sqlite3.SQLITE_READONLY {
		return errclass.Hint(err, "the query may only read")
	}
	if errors.Is(err, context.DeadlineExceeded) || errorCode(err)&0xff == sqlite3.SQLITE_INTERRUPT {
		return errclass.Hint(err, "make the query faster, or raise relay.publish_timeout: it has half of that")
	}
	return err
}
