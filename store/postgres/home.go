package postgres

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/db/postgres/schemachoice"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/lease"
)

// A relay that names no schema records its current schema, its home, in its lease row. Relays
// with different homes belong to different applications, so the later one is kept out. Open
// refuses it, and Join decides between two that start together.

// queryOwnPath undoes the pinned search_path for queryHome, which therefore qualifies every name.
const queryOwnPath = `SELECT set_config('search_path', reset_val, true) FROM pg_settings WHERE name = 'search_path'`

const queryHome = `SELECT pg_catalog.current_schema()`

// rivalLives says that the lease row "rival" was written within $2 milliseconds. The row of a
// relay that was killed stays until another relay has joined and evicts it.
const rivalLives = `greatest(rival.beat / 2, extract(epoch FROM rival.started_at) * 1000) > ` + nowMillis + ` - $2::bigint`

// queryRivalHome finds a relay whose home is not $1.
const queryRivalHome = `SELECT home_schema FROM {{relay}} rival WHERE home_schema <> $1::text AND ` + rivalLives + ` LIMIT 1`

// queryRecordHome and queryYieldToRival follow queryJoin, under its lock.
const (
	queryRecordHome   = `UPDATE {{relay}} SET home_schema = $2::text WHERE instance = $1::text`
	queryYieldToRival = `
DELETE FROM {{relay}} own USING {{relay}} rival
WHERE own.instance = $1::text AND rival.home_schema <> own.home_schema AND ` + rivalLives + ` RETURNING rival.home_schema`
)

// queryAlternative finds an outbox named $2 in the schemas $1, and tells whether the table with
// the oid $3 has never drawn an id. A sequence that the role cannot read counts as used.
const queryAlternative = `
SELECT n.nspname::text, NOT EXISTS (
	SELECT FROM pg_depend d JOIN pg_sequence q ON q.seqrelid = d.objid AND d.classid = 'pg_class'::regclass
	WHERE d.refclassid = d.classid AND d.refobjid = $3::bigint::oid
		AND CASE WHEN has_sequence_privilege(q.seqrelid, 'SELECT') THEN pg_sequence_last_value(q.seqrelid) IS NOT NULL ELSE true END)
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attribute a ON a.attrelid = c.oid
WHERE n.nspname = ANY($1::text[]) AND c.relname = $2::text AND c.relkind IN ('r', 'p') AND a.attname = 'queued_at'
ORDER BY 1 LIMIT 1`

// schemaSlot keeps the embedded field unexported. The postrider command fills it.
type schemaSlot = schemachoice.Slot

// judgeSchema applies the rule of package schemachoice. It returns the home for the lease row,
// which is empty if a schema is named or the tables are older than version 6.
func (ca *catalog) judgeSchema(ctx context.Context, server serverFacts, tables map[string]table) (home string, _ []driver.Finding, err error) {
	if before := ca.db.opened.Load(); before != nil { // a relay that runs is not stopped
		return before.home, nil, nil
	}
	var facts schemachoice.Facts
	var reads []statement
	if ca.choice.Source == schemachoice.Unnamed {
		facts.Home, err = ca.readHome(ctx)
	}
	leases := tables[ca.db.cfg.bare("{{name:relay}}")]
	readable := server.Schema != nil && *server.Schema && leases.may("SELECT") // checkTables explains the rest
	if facts.Home != "" && readable && slices.Contains(strings.Split(leases.columns, ","), "home_schema text") {
		home = facts.Home
	}
	if home != "" && ca.choice.Delivers {
		reads = append(reads, statement{sql: ca.db.cfg.expand(queryRivalHome), params: []param{textParam(home), rivalAge()}, row: readOne(&facts.Rival, textValue)})
	}
	if schemas := ca.choice.Alternatives(); len(schemas) > 0 {
		name := ca.db.cfg.Names.Table
		reads = append(reads, statement{
			sql: queryAlternative, params: []param{texts(schemas), textParam(name), int8Param(tables[name].oid)},
			row: func(v [][]byte) error {
				facts.Alternative, facts.Unused = string(v[0]), boolValue(v[1])
				return nil
			},
		})
	}
	if err == nil && len(reads) > 0 {
		err = ca.db.run(ctx, nil, reads...)
	}
	if err != nil {
		return "", nil, wrap("open", err)
	}
	warnings, err := ca.choice.Judge(facts)
	return home, warnings, err
}

// readHome returns the current schema. If the role may use no schema of its search_path, the path
// itself stands for it.
func (ca *catalog) readHome(ctx context.Context) (string, error) {
	if app := ca.choice.Application; app != nil && app.Home != "" {
		return app.Home, nil
	}
	var path, current string
	err := ca.db.run(ctx, nil, statement{sql: queryOwnPath, row: readOne(&path, textValue)}, statement{sql: queryHome, row: readOne(&current, textValue)})
	if current == "pg_catalog" { // like an empty path, it is a precaution and belongs to no application
		return schemachoice.Default, err
	}
	return cmp.Or(current, strings.Trim(path, `"`), schemachoice.Default), err
}

// recordHome returns the last statements of a join. If they undo it, they set refusal.
func (le *leaser) recordHome(instance param, refusal *error) []statement {
	open := le.db.opened.Load()
	if open == nil || open.home == "" {
		return nil
	}
	return []statement{
		{sql: le.db.cfg.expand(queryRecordHome), params: []param{instance, textParam(open.home)}},
		{sql: le.db.cfg.expand(queryYieldToRival), params: []param{instance, rivalAge()}, row: func(v [][]byte) error {
			*refusal = schemachoice.Shared(open.home, string(v[0]))
			return nil
		}},
	}
}

func rivalAge() param { return int8Param(lease.RivalAge.Milliseconds()) }
