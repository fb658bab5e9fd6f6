package sqldoctor

import (
	"context"
	"strings"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/operate/doctor"
)

// The health view and PostgreSQL's trigger functions run as the account that created them, which
// a rotation of logins can drop or leave without privileges.

func (e *exam) mysqlDefiner(ctx context.Context) error {
	const query = `SELECT DEFINER FROM information_schema.VIEWS WHERE ` + mysqlSchema + ` AND TABLE_NAME = ? AND SECURITY_TYPE = 'DEFINER'`
	var definer string
	view := e.Names.Prefix + "_health"
	_, fault := e.DB.ExecContext(ctx, e.Names.Expand(e.Dialect, "SELECT topic FROM {{health}} WHERE FALSE"))
	return e.each(ctx, query, []any{e.Names.Schema, view}, []any{&definer}, func() {
		switch {
		case fault != nil && sqlcode.Of(fault) != sqlcode.Denied:
			e.find(doctor.Action, `run "postrider migrate up" as a user who may create views`,
				"view %s cannot be read: it runs as %s, which is gone or lacks a privilege (%v)", view, definer, fault)
		case !strings.HasSuffix(definer, "@") && !strings.HasPrefix(definer, "root@"): // MariaDB's roles have no host.
			e.find(doctor.Note, `before you drop that account, run "postrider migrate up" as its successor`,
				"view %s runs as %s, so monitoring with SQL fails without that account", view, definer)
		}
	})
}

// selectLackingOwners lists our objects whose owner cannot use a relation that they need.
//
// $1 the schema, $2 the prefix, $3 the outbox.
const selectLackingOwners = `
SELECT DISTINCT o.name::text, o.owner::regrole::text, need.effect
FROM (
	SELECT relname, relnamespace, relowner, false FROM pg_class WHERE relkind = 'v'
		AND NOT coalesce((SELECT option_value::bool FROM pg_options_to_table(reloptions) WHERE option_name = 'security_invoker'), false)
	UNION ALL SELECT proname, pronamespace, proowner, true FROM pg_proc WHERE prosecdef
) o (name, namespace, owner, needs_schema)
JOIN pg_namespace n ON n.oid = o.namespace AND n.nspname = $1
JOIN (VALUES ('_health', $3::text, 'SELECT', 'monitoring with SQL fails'),
	('_health', $2::text || '_dead', 'SELECT', 'monitoring with SQL fails'),
	('_ring', $2::text || '_bell', 'SELECT', 'an idle relay is not woken'),
	('_commit_order', $3::text, 'DELETE', 'the order of commits is not kept'),
	('_noting', $2::text || '_note', 'INSERT', 'inserts into the outboxes of this hub fail')
) need (suffix, relation, privilege, effect) ON o.name = $2::text || need.suffix
JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = need.relation
WHERE NOT has_table_privilege(o.owner, c.oid, need.privilege) OR o.needs_schema AND NOT has_schema_privilege(o.owner, n.oid, 'USAGE')
ORDER BY 1`

func (e *exam) postgresOwners(ctx context.Context) error {
	var name, owner, effect string
	return e.each(ctx, selectLackingOwners, []any{e.Names.Schema, e.Names.Prefix, e.Names.Table}, []any{&name, &owner, &effect}, func() {
		e.find(doctor.Action, "give it to the role that owns the schema and its tables, for example with REASSIGN OWNED BY "+owner,
			"%s runs as role %s, which has lost its privileges: %s", name, owner, effect)
	})
}
