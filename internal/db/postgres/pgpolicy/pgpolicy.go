// Package pgpolicy tells whether PostgreSQL's row-level security restricts the current role.
package pgpolicy

// Trouble is the log message of a running relay that row-level security restricts.
const Trouble = "database: row-level security"

// Restricted is an SQL expression over the row c of pg_class. It lists, separated by commas,
// those of SELECT, INSERT, UPDATE and DELETE that row-level security may keep from some row.
// It is empty if row-level security does not apply to the role.
//
// A command is unrestricted if a permissive policy for it has the constant true as each of its
// conditions, and no restrictive policy for it has another condition. Other conditions are not
// evaluated: they may hold for today's rows only.
const Restricted = `CASE WHEN c.relkind NOT IN ('r', 'p') THEN '' WHEN NOT row_security_active(c.oid) THEN '' ELSE (
	SELECT coalesce(string_agg(command.name, ','), '')
	FROM (VALUES ('r', 'SELECT'), ('a', 'INSERT'), ('w', 'UPDATE'), ('d', 'DELETE')) command(code, name)
	WHERE NOT (
		SELECT coalesce(bool_or(p.polpermissive AND e.reads = 'true' AND e.writes = 'true'), false)
			AND NOT coalesce(bool_or(NOT p.polpermissive AND (e.reads <> 'true' OR e.writes <> 'true')), false)
		FROM pg_policy p, LATERAL (SELECT
			CASE WHEN command.code = 'a' THEN 'true' ELSE pg_get_expr(p.polqual, p.polrelid) END AS reads,
			CASE WHEN command.code IN ('r', 'd') THEN 'true' ELSE pg_get_expr(coalesce(p.polwithcheck, p.polqual), p.polrelid) END AS writes) e
		WHERE p.polrelid = c.oid AND p.polcmd::text IN ('*', command.code)
			AND EXISTS (SELECT FROM unnest(p.polroles) r WHERE CASE WHEN r = 0 THEN true ELSE pg_has_role(r, 'USAGE') END)
	)) END`
