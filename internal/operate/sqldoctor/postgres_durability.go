package sqldoctor

import (
	"context"

	"github.com/postrider/postrider/internal/operate/doctor"
)

// postgresDurability finds the settings of other roles. The store reports those that
// hold for its own session, but it is the writers' commits that count.
func (e *exam) postgresDurability(ctx context.Context) error {
	// A role's setting for this database wins over its setting for all.
	const query = postgresFamily + `
SELECT DISTINCT ON (r.rolname) quote_ident(r.rolname) || coalesce(' IN DATABASE ' || quote_ident(d.datname), ''),
	lower(o.option_value), current_setting('synchronous_standby_names') <> ''
FROM pg_db_role_setting s JOIN pg_roles r ON r.oid = s.setrole LEFT JOIN pg_database d ON d.oid = s.setdatabase,
	pg_options_to_table(s.setconfig) o
WHERE o.option_name = 'synchronous_commit' AND (s.setdatabase = 0 OR d.datname = current_database())
	AND EXISTS (SELECT FROM family f WHERE has_any_column_privilege(r.oid, f.oid, 'INSERT'))
ORDER BY r.rolname, s.setdatabase DESC`
	var role, value string
	var standbys bool
	return e.each(ctx, query, []any{e.Names.Schema, e.table()}, []any{&role, &value, &standbys}, func() {
		hint := "ALTER ROLE " + role + " RESET synchronous_commit"
		switch value {
		case "off", "false", "no", "0":
			e.find(doctor.Action, hint, "synchronous_commit is off for role %s, which may write events: a crash can lose the last commits, also ones whose events were published", role)
		case "local":
			if standbys {
				e.find(doctor.Action, hint, "synchronous_commit is local for role %s, which may write events: %s", role, failoverLoss)
			}
		}
	})
}

// postgresReplication counts senders by their pids, which every role may see. Those of
// logical slots feed nothing that could be promoted, but a commit can wait for them.
func (e *exam) postgresReplication(ctx context.Context) error {
	const query = `
SELECT current_setting('synchronous_standby_names') <> '' AND NOT pg_is_in_recovery(), current_setting('synchronous_commit'),
	count(*) FILTER (WHERE r.sync_state IS DISTINCT FROM 'async'),
	count(*) FILTER (WHERE NOT EXISTS (SELECT FROM pg_replication_slots s WHERE s.active_pid = r.pid AND s.slot_type = 'logical'))
FROM pg_stat_replication r`
	var synchronous bool
	var commit string
	var candidates, standbys int
	if err := e.DB.QueryRowContext(ctx, query).Scan(&synchronous, &commit, &candidates, &standbys); err != nil {
		return err
	}
	switch {
	case synchronous && (commit == "local" || commit == "off"):
		e.find(doctor.Action, "set synchronous_commit to on", "synchronous_commit is %s, so commits do not wait for the synchronous standby: %s", commit, failoverLoss)
	case synchronous && candidates == 0:
		e.find(doctor.Action, "bring a standby back, or empty synchronous_standby_names", "no synchronous standby is connected: every commit waits for one")
	case !synchronous && standbys > 0:
		e.find(doctor.Note, "if one of them may be promoted, name it in synchronous_standby_names", "all standbys are asynchronous: %s", failoverLoss)
	}
	return nil
}
