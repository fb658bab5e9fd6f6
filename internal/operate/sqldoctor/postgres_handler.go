package sqldoctor

import (
	"context"
	"strings"

	"github.com/postrider/postrider/internal/operate/doctor"
)

// postgresHandler finds the handler of a new consumer that cannot work. Nobody records its role. But if
// an application writes with the least privileges, and no application has the inbox, a grant is missing.
func (e *exam) postgresHandler(ctx context.Context) error {
	if !strings.HasPrefix(e.Names.Prefix, "consume_") {
		return nil
	}
	query := e.Names.Expand(e.Dialect, `
WITH inserter AS (
	SELECT c.oid, c.relname, a.grantee FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace, aclexplode(c.relacl) a
	WHERE n.nspname = $1 AND a.privilege_type = 'INSERT' AND a.grantee NOT IN (0, c.relowner)
)
SELECT w.grantee::regrole::text FROM inserter w
WHERE w.relname IN ('outbox', $3) AND NOT has_table_privilege(w.grantee, w.oid, 'DELETE')
	AND NOT has_table_privilege(w.grantee, to_regclass(format('%I.%I', $1::text, $2::text)), 'INSERT')
	AND NOT EXISTS (SELECT FROM inserter WHERE relname = $2
		AND NOT has_table_privilege(grantee, to_regclass(format('%I.%I', $1::text, $3::text)), 'DELETE'))
	AND NOT EXISTS (SELECT FROM {{delivered}})
LIMIT 1`)
	var role string
	return e.each(ctx, query, []any{e.Names.Schema, e.Names.Inbox, e.Names.Table}, []any{&role}, func() {
		e.find(doctor.Action, `run what "postrider grants --handler ROLE" prints for the handler's role`,
			"the application's role %s may not write to the inbox: as a handler, it would fail every event", role)
	})
}
