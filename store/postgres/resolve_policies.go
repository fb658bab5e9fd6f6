package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/store/internal/sqlscan"
)

// hiddenRows keeps the query of a route's resolve from taking a hidden row for a deleted one.
//
// A query first runs with row_security = off, under which the server refuses it if any policy applies.
// That includes a policy that shows the relay everything. From then on the query runs under its
// policies, and its result counts only if they hide nothing. The transaction's locks tell which tables
// it has read, also through views and functions, and keep their policies from changing meanwhile.
type hiddenRows struct {
	secured sync.Map // its keys are the queries that have met a policy
}

// run runs and commits a transaction whose statements end with the query.
func (h *hiddenRows) run(ctx context.Context, pg *pgconn.PgConn, query string, answer *resolved, statements func(rowSecurity setting) []statement) error {
	send := func(list ...statement) error { return pipeline(ctx, pg, list) }
	if _, secured := h.secured.Load(query); !secured {
		err := send(append(statements(setting{"row_security", "off"}), commit)...)
		if !meetsPolicy(err) {
			return err
		}
		h.secured.Store(query, true)
		if answer.begun { // No row may be passed on twice, so this is left to the relay's next try.
			return err
		}
		if err := send(statement{sql: "ROLLBACK"}); err != nil {
			return err
		}
	}
	var words []string
	for _, token := range sqlscan.Postgres.Scan(query) {
		words = append(words, token.Text)
	}
	var checks []statement
	reads := statement{sql: querySecuredReads, params: []param{texts(words)}, row: func(v [][]byte) error {
		var read securedRead
		err := json.Unmarshal(v[0], &read)
		checks = append(checks, read.check())
		return err
	}}
	err := send(append(statements(setting{"row_security", "on"}), noJIT, reads)...)
	if err == nil {
		err = send(append(checks, commit)...)
	}
	if err != nil { // After a repair, the query may meet no policy at all.
		h.secured.Delete(query)
	}
	return err
}

// noJIT keeps the server from compiling querySecuredReads, whose cost it overestimates.
var noJIT = statement{sql: "SET LOCAL jit = off"}

// meetsPolicy recognizes the refusal of row_security = off, which has the code of a missing privilege.
func meetsPolicy(err error) bool {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	return ok && pg.Routine == "check_enable_rls"
}

// querySecuredReads returns a securedRead for each table that the transaction has read, and each
// role that may have read it and is subject to its policies. Those roles are the relay's if it has the
// privilege, and the owners of the query's views and SECURITY DEFINER functions. If there is none,
// any such function may have been called. A partition's policies do not apply through its parent.
//
// $1 the words of the query.
const querySecuredReads = `
WITH used AS MATERIALIZED (
	SELECT c.* FROM pg_class c WHERE c.oid = ANY (ARRAY(SELECT relation FROM pg_locks WHERE pid = pg_backend_pid()))
)
SELECT json_build_object('table', c.oid::regclass::text, 'role', r.rolname,
	'names', ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = c.oid) || c.relname,
	'permissive', policy.permissive, 'restrictive', policy.restrictive)::text
FROM used c
JOIN pg_roles r ON r.oid = ANY (coalesce(nullif(ARRAY(
	SELECT oid FROM pg_roles WHERE rolname = current_user AND has_any_column_privilege(c.oid, 'SELECT')
	UNION
	SELECT v.relowner FROM used v JOIN pg_rewrite w ON w.ev_class = v.oid
		JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = w.oid AND d.refobjid = c.oid
	WHERE v.relkind = 'v' AND NOT coalesce(
		(SELECT option_value::bool FROM pg_options_to_table(v.reloptions) WHERE option_name = 'security_invoker'), false)
	UNION
	SELECT proowner FROM pg_proc WHERE proname = ANY ($1::text[]::name[]) AND prosecdef AND has_any_column_privilege(proowner, c.oid, 'SELECT')
), '{}'), ARRAY(
	SELECT proowner FROM pg_proc WHERE prosecdef AND prorettype <> 'trigger'::regtype
		AND has_function_privilege(oid, 'EXECUTE') AND has_any_column_privilege(proowner, c.oid, 'SELECT')
)))
CROSS JOIN LATERAL (
	SELECT array_agg(pg_get_expr(polqual, polrelid)) FILTER (WHERE polpermissive) AS permissive,
		array_agg(pg_get_expr(polqual, polrelid)) FILTER (WHERE NOT polpermissive) AS restrictive
	FROM pg_policy WHERE polrelid = c.oid AND polcmd IN ('*', 'r') AND polqual IS NOT NULL
		AND EXISTS (SELECT FROM unnest(polroles) named WHERE CASE named WHEN 0 THEN true ELSE pg_has_role(r.oid, named, 'USAGE') END)
) policy
WHERE c.relrowsecurity AND NOT r.rolsuper AND NOT r.rolbypassrls
	AND (c.relforcerowsecurity OR NOT pg_has_role(r.oid, c.relowner, 'USAGE'))
	AND NOT EXISTS (SELECT FROM pg_inherits i JOIN used parent ON parent.oid = i.inhparent WHERE i.inhrelid = c.oid)`

// securedRead is a table and the conditions of the policies under which a role reads it.
type securedRead struct {
	Table string `json:"table"`
	Role  string `json:"role"`
	// Names are those of the table and its columns.
	Names       []string `json:"names"`
	Permissive  []string `json:"permissive"`
	Restrictive []string `json:"restrictive"`
}

// check returns a statement that fails unless the policies pass every possible row.
func (r securedRead) check() statement {
	permitted := "(" + strings.Join(append(r.Permissive, "false"), " OR ") + ")"
	condition := strings.Join(append(r.Restrictive, permitted), " AND ")
	return statement{sql: "SELECT " + r.forEveryRow(condition, sqlscan.Postgres.Scan(condition)) + " IS TRUE", row: func(v [][]byte) error {
		if boolValue(v[0]) {
			return nil
		}
		hidden := fmt.Errorf("row-level security can hide rows of table %s from role %q, and they would be sent as deleted", r.Table, r.Role)
		return errclass.Hint(errclass.Misconfigured(hidden),
			fmt.Sprintf("CREATE POLICY postrider ON %s FOR SELECT TO %s USING (true), with no restrictive policy for that role; or ALTER ROLE … BYPASSRLS",
				r.Table, identifier(r.Role)))
	}}
}

// forEveryRow puts false in the place of each operand of AND and OR that depends on the row. If
// the result holds, the condition holds for every row. The server prints each operation in parentheses.
func (r securedRead) forEveryRow(sql string, tokens sqlscan.Tokens) string {
	if !r.usesRow(tokens) {
		return "(" + sql[tokens[0].Start:tokens[len(tokens)-1].End] + ")"
	}
	depth, enclosed := 0, tokens.At(0) == "(" && tokens.At(1) != "select"
	for i, token := range tokens {
		switch text := sql[token.Start:token.End]; {
		case text == "(":
			depth++
		case text == ")":
			depth--
			enclosed = enclosed && (depth > 0 || i == len(tokens)-1)
		case depth == 0 && (text == "AND" || text == "OR"):
			return "(" + r.forEveryRow(sql, tokens[:i]) + " " + text + " " + r.forEveryRow(sql, tokens[i+1:]) + ")"
		}
	}
	if enclosed {
		return r.forEveryRow(sql, tokens[1:len(tokens)-1])
	}
	return "false"
}

// usesRow ignores the names of types, of functions and of other tables' columns. If it missed a use,
// the check would fail, because that has no table to read.
func (r securedRead) usesRow(tokens sqlscan.Tokens) bool {
	for i, token := range tokens {
		named := slices.ContainsFunc(r.Names, func(name string) bool { return strings.EqualFold(name, token.Text) })
		if named && tokens.At(i-1) != ":" && tokens.At(i-1) != "." && tokens.At(i+1) != "(" {
			return true
		}
	}
	return false
}
