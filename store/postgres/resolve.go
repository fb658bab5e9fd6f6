package postgres

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/internal/db/sql/reconnect"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/store/internal/sqlscan"
	"github.com/postrider/postrider/store/internal/written"
)

// Resolve implements storeapi.Resolver.
//
// The operator's query is not one of ours, so little is taken for granted: it runs
// in a read-only transaction, over connections that nothing else waits for, and is
// planned each time, since a prepared one would fail after a change of its tables.
// Names without a schema are looked for in the outbox's schema and then by the
// role's own search_path, as in psql.
func (s *Store) Resolve(ctx context.Context, query string, ids []storeapi.RowID, row func(storeapi.RowID, []byte) error) (server string, err error) {
	list := idArray(ids)
	return writtenOutbox(ctx, s.db, list).Resolve(query, row, func(query string, row written.Row) (string, error) {
		return s.resolve(ctx, query, list, &resolved{row: row})
	})
}

// queryColumnsForCopies lists the outbox's columns if one of the ids $1 is that of a copy.
//
// Index: outbox_pkey. Locks: ACCESS SHARE.
const queryColumnsForCopies = `
SELECT attname::text FROM pg_attribute WHERE attrelid = $name${{outbox}}$name$::regclass AND attnum > 0 AND NOT attisdropped
	AND EXISTS (SELECT FROM {{outbox}} WHERE id = ANY ($1::bigint[]) AND ` + schema.IsCopy + `) ORDER BY attnum`

// queryDefinitions returns the application's views and functions that the list $1 names.
//
// Index: none, in the catalog. Locks: ACCESS SHARE.
const queryDefinitions = `
SELECT pg_get_viewdef(oid) FROM pg_class WHERE oid >= 16384 AND relkind = 'v' AND lower(relname) = ANY (string_to_array($1, ','))
UNION ALL
SELECT coalesce(nullif(prosrc, ''), pg_get_functiondef(oid)) FROM pg_proc
WHERE oid >= 16384 AND prokind = 'f' AND lower(proname) = ANY (string_to_array($1, ','))`

func writtenOutbox(ctx context.Context, db *client, ids param) written.Outbox {
	return written.Outbox{
		Dialect: sqldialect.Postgres, Syntax: sqlscan.Postgres, Table: db.cfg.Names.Table, Inline: "NOT MATERIALIZED",
		Topic: "split_part(topic, chr(31) || '@', 1)",
		Describe: func() (_ string, columns []string, err error) {
			err = db.run(ctx, settleSettings, statement{sql: db.cfg.expand(queryColumnsForCopies), params: []param{ids}, row: readAll(&columns, textValue)})
			return db.cfg.Names.Schema, columns, explain(err)
		},
		Definitions: func(names string) (found []string, err error) {
			err = db.run(ctx, settleSettings, statement{sql: queryDefinitions, params: []param{textParam(names)}, row: readAll(&found, textValue)})
			return found, explain(err)
		},
	}
}

// ResolveUUIDs is Resolve for a table beside ours whose ids are uuids.
func (s *Store) ResolveUUIDs(ctx context.Context, query string, ids []storeapi.RowID, row func(storeapi.RowID, []byte) error) (server string, err error) {
	list := uuidArray(len(ids), func(i int) (id [16]byte) {
		binary.BigEndian.PutUint64(id[:8], ids[i].Hi)
		binary.BigEndian.PutUint64(id[8:], ids[i].Lo)
		return id
	})
	return s.resolve(ctx, query, list, &resolved{row: row, uuids: true})
}

func (s *Store) resolve(ctx context.Context, query string, ids param, answer *resolved) (server string, err error) {
	open := s.db.opened.Load()
	if open == nil {
		return "", errNotOpen
	}
	conn, err := s.db.acquireFor(ctx, connpool.Query)
	if err != nil {
		return "", explain(err)
	}
	var refusal error // with the code that withoutData removes
	defer func() { s.db.release(conn, cmp.Or(refusal, err)) }()
	reached, primary := s.db.lineage.reached(), false
	asks := statement{sql: "SELECT NOT pg_is_in_recovery(), " + open.identity, row: func(v [][]byte) error {
		primary, server = boolValue(v[0]), s.db.lineage.identity(string(v[1]), reached)
		return nil
	}}
	path := statement{sql: queryResolvePath, params: []param{textParam(s.db.cfg.Names.Schema)}}
	resolve := statement{sql: query, params: []param{ids}, fields: answer.look, row: answer.read}
	limit := setting{"statement_timeout", milliseconds(s.db.cfg.StatementTimeout)}
	if deadline, ok := ctx.Deadline(); ok { // the server gives up first: its answer says why
		limit.value = milliseconds(min(s.db.cfg.StatementTimeout, time.Until(deadline)*9/10))
	}
	err = s.hidden.run(ctx, conn.Value, query, answer, func(rowSecurity setting) []statement {
		return []statement{beginReading, s.db.configure(silence.Of(ctx), []setting{limit, rowSecurity}), asks, path, resolve}
	})
	if err == nil && !primary {
		s.db.distrust()
		return "", explain(errNotPrimary)
	}
	if reconnect.MayHelp(err) {
		refusal = err
	}
	return server, explain(redact(withoutData(err)))
}

var beginReading = statement{sql: "BEGIN ISOLATION LEVEL READ COMMITTED, READ ONLY"}

// queryResolvePath puts the outbox's schema before those that the role, or the
// connection, has by itself. $1 the schema.
const queryResolvePath = `SELECT set_config('search_path',
	concat_ws(', ', quote_ident($1), nullif((SELECT reset_val FROM pg_settings WHERE name = 'search_path'), '')), true)`

// resolved reads the result of an operator's query: whatever type an id and a
// payload have.
type resolved struct {
	row         func(storeapi.RowID, []byte) error
	uuids       bool
	id, payload uint32 // types
	begun       bool   // a row has been passed on
}

func (r *resolved) look(fields []pgconn.FieldDescription) error {
	if len(fields) != 2 {
		return errclass.Hint(fmt.Errorf("it returns %d columns", len(fields)), "select two: id and payload")
	}
	r.id, r.payload = fields[0].DataTypeOID, fields[1].DataTypeOID
	isInt := r.id == pgtype.Int8OID || r.id == pgtype.Int4OID || r.id == pgtype.Int2OID
	switch {
	case r.uuids && r.id != pgtype.UUIDOID:
		return errclass.Hint(errors.New("its first column is no id"), "select the id first: a uuid")
	case !r.uuids && !isInt:
		return errclass.Hint(errors.New("its first column is no id"), "select the id first: an integer")
	}
	switch r.payload {
	case pgtype.JSONBOID, pgtype.JSONOID, pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID, pgtype.XMLOID, pgtype.ByteaOID, pgtype.UnknownOID:
	default:
		return errclass.Hint(errors.New("its second column is no payload"), "cast it to json, text or bytea")
	}
	return nil
}

func (r *resolved) read(v [][]byte) error {
	var id storeapi.RowID
	switch len(v[0]) {
	case 16:
		id = storeapi.RowID{Hi: binary.BigEndian.Uint64(v[0]), Lo: binary.BigEndian.Uint64(v[0][8:])}
	case 8:
		id = storeapi.IntID(int64(binary.BigEndian.Uint64(v[0])))
	case 4:
		id = storeapi.IntID(int64(int32(binary.BigEndian.Uint32(v[0]))))
	case 2:
		id = storeapi.IntID(int64(int16(binary.BigEndian.Uint16(v[0]))))
	default:
		return errclass.Hint(errors.New("it returned a row without an id"), "let an outer join begin with the outbox")
	}
	payload := v[1]
	if r.payload == pgtype.JSONBOID && payload != nil {
		payload = payload[1:] // a version stands before it
	}
	r.begun = true
	return r.row(id, payload)
}

// withoutData leaves of what a server says about an operator's query what cannot
// quote a row. The result is no longer the server's error: that a query wanted to
// write does not mean that the server is a standby.
func withoutData(err error) error {
	const slow = "make the query faster, or raise relay.publish_timeout: it has half of that"
	if isTimeout(err) {
		return errclass.Hint(err, slow)
	}
	pg, ok := errors.AsType[*pgconn.PgError](err)
	kind := sqlcode.Postgres(err)
	if !ok || isStale(err) && !kind.In(sqlcode.ReadOnly, sqlcode.TransactionTimeout) {
		return err
	}
	switch {
	case kind == sqlcode.ReadOnly:
		return errclass.Hint(errors.New(pg.Message), "the query may only read")
	case kind.In(sqlcode.Timeout, sqlcode.TransactionTimeout):
		return errclass.Hint(errors.New(pg.Message), slow)
	case meetsPolicy(err):
		return errclass.Hint(errors.New(pg.Message), "if this lasts, give BYPASSRLS to the role that reads the table")
	case kind == sqlcode.Denied:
		return errclass.Misconfigured(errclass.Hint(errors.New(pg.Message), "grant the relay's role SELECT on what the query reads"))
	case strings.HasPrefix(pg.Code, "42"): // of syntax and names
		return errclass.Misconfigured(errors.New(pg.Message))
	case strings.HasPrefix(pg.Code, "53"), strings.HasPrefix(pg.Code, "55"): // of resources
		return errors.New(pg.Message)
	}
	return errclass.Hint(fmt.Errorf("SQLSTATE %s", pg.Code), "run the query by hand: the server's message is left out here, since it may quote data")
}
