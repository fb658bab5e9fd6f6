package sqlops

import (
	"context"
	"errors"

	"github.com/postrider/postrider/internal/contract/stored/heartbeat"
	"github.com/postrider/postrider/internal/db/postgres/pgpolicy"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
)

// selectPrivileges finds a relay's role by the advisory lock of its session, and lists what the
// role lacks for delivering. Any role may read these catalogs.
//
// $1 the lock's key, $2 to $6 the tables.
const selectPrivileges = `
SELECT a.usename::text, coalesce((
	SELECT string_agg(missing, '; ' ORDER BY missing) FROM (
		SELECT string_agg(privilege, ', ') || ' on ' || name::regclass::text
		FROM (VALUES ($2::text, '{SELECT,INSERT,UPDATE,DELETE}'), ($3::text, '{SELECT,INSERT,UPDATE,DELETE}'),
			($4::text, '{SELECT,UPDATE}'), ($5::text, '{SELECT}'), ($6::text, '{SELECT,INSERT}')) needs(name, privileges),
			unnest(privileges::text[]) privilege
		WHERE NOT has_table_privilege(a.usesysid, name, privilege) GROUP BY name
		UNION ALL
		SELECT 'USAGE on schema ' || relnamespace::regnamespace::text FROM pg_catalog.pg_class
		WHERE oid = $2::text::regclass AND NOT has_schema_privilege(a.usesysid, relnamespace, 'USAGE')
	) lacks(missing)), '')
FROM pg_catalog.pg_locks l JOIN pg_catalog.pg_stat_activity a USING (pid)
WHERE l.locktype = 'advisory' AND l.mode = 'ExclusiveLock' AND l.granted AND (l.classid::bigint << 32 | l.objid::bigint) = $1::bigint`

func (m monitor) Privileges(ctx context.Context, f driver.Fence) (role, lacks string, err error) {
	if m.Dialect != outbox.Postgres {
		return "", "", errors.ErrUnsupported
	}
	table := func(token string) string { return m.Names.Expand(m.Dialect, token) }
	err = m.DB.QueryRowContext(ctx, selectPrivileges, heartbeat.LockKey(f.Instance, f.Epoch),
		table("{{outbox}}"), table("{{relay}}"), table("{{lane}}"), table("{{control}}"), table("{{dead}}")).Scan(&role, &lacks)
	return role, lacks, notFound(err)
}

// checkVisible keeps rows that a policy hides from passing for rows that do not exist.
func (db Database) checkVisible(ctx context.Context, tokens ...string) error {
	if db.Dialect != outbox.Postgres {
		return nil
	}
	names := make([]string, len(tokens))
	for i, token := range tokens {
		names[i] = db.Names.Expand(db.Dialect, token)
	}
	return pgpolicy.CheckVisible(ctx, db.DB, names...)
}
