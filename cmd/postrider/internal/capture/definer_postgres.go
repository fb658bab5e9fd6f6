package capture

import (
	"context"
	"database/sql"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// postgresOutbox has no row before the first migration. It needs no privilege on the schema.
const postgresOutbox = `
WITH o AS (SELECT c.* FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = $1 AND c.relname = $2)`

// A role without LOGIN and without members may be a login that is being retired.
// The bootstrap superuser always has the OID 10.
const postgresAccountQuery = postgresOutbox + `
SELECT NOT r.rolcanlogin AND ((r.oid = o.relowner) IS TRUE OR EXISTS (SELECT FROM pg_auth_members WHERE roleid = r.oid AND NOT admin_option)),
       (r.oid = o.relowner) IS TRUE, r.oid = 10,
       CASE WHEN NOT has_schema_privilege(r.oid, o.relnamespace, 'USAGE') THEN 'lacks USAGE on the schema of the outbox'
            WHEN NOT has_any_column_privilege(r.oid, o.oid, 'INSERT') THEN 'lacks INSERT on the outbox'
            WHEN o.relrowsecurity AND NOT (r.rolsuper OR r.rolbypassrls) AND (o.relforcerowsecurity OR NOT pg_has_role(r.oid, o.relowner, 'USAGE'))
                AND NOT EXISTS (SELECT FROM pg_policy p, unnest(p.polroles) g WHERE p.polrelid = o.oid AND p.polpermissive AND p.polcmd IN ('*', 'a')
                    AND CASE WHEN g = 0 THEN TRUE ELSE pg_has_role(r.oid, g, 'USAGE') END)
            THEN 'has no row-level security policy for inserts into the outbox'
            ELSE '' END
FROM pg_roles r LEFT JOIN o ON TRUE WHERE r.rolname = $3`

func postgresAccount(ctx context.Context, db *sql.DB, outbox TableName, name string) (account, error) {
	var fault string
	a := account{name: name, fault: func(TableName) string { return fault }}
	err := db.QueryRowContext(ctx, postgresAccountQuery, outbox.Schema, outbox.Name, name).Scan(&a.role, &a.owner, &a.permanent, &fault)
	return a, err
}

// postgresInstallerQuery says of each table whether the user owns it, and names the outbox's owner
// if ALTER FUNCTION can give it the trigger. Without USAGE on the table's schema, the trigger would
// always take its slow path. A policy that is forced on the owner might refuse some rows.
const postgresInstallerQuery = postgresOutbox + `
SELECT n.nspname, c.relname, pg_has_role(c.relowner, 'USAGE'), pg_get_userbyid(o.relowner)
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
LEFT JOIN o ON pg_has_role(o.relowner, 'USAGE')
    AND pg_has_role(o.relowner, CASE WHEN current_setting('server_version_num')::int < 160000 THEN 'MEMBER' ELSE 'SET' END)
    AND (has_schema_privilege(o.relowner, o.relnamespace, 'CREATE') OR current_setting('is_superuser')::bool)
    AND has_schema_privilege(o.relowner, n.oid, 'USAGE') AND NOT (o.relrowsecurity AND o.relforcerowsecurity)
WHERE c.relkind IN ('r', 'p')`

func postgresInstaller(ctx context.Context, db *sql.DB, outbox TableName) (installer, error) {
	var mayCreate bool
	owned, roles := map[TableName]bool{}, map[TableName][]string{}
	user := installer{
		roles:      func(t TableName) []string { return roles[t] },
		mayReplace: func(t TableName) bool { return mayCreate && owned[t] },
		getRole: func(t TableName) string {
			return "give the outbox's owner USAGE on the schema " + t.Schema + " and CREATE on " + outbox.Schema + ", and run the command as that owner or a member of it"
		},
	}
	const self = `SELECT current_user, EXISTS (SELECT FROM pg_namespace WHERE nspname = $1 AND has_schema_privilege(oid, 'CREATE'))`
	if err := db.QueryRowContext(ctx, self, outbox.Schema).Scan(&user.name, &mayCreate); err != nil {
		return user, err
	}
	var t TableName
	var owns bool
	var role sql.NullString
	return user, sqldialect.ForEachRow(ctx, db, postgresInstallerQuery, []any{outbox.Schema, outbox.Name}, []any{&t.Schema, &t.Name, &owns, &role}, func() {
		owned[t], roles[t] = owns, nonEmpty(role.String)
	})
}
