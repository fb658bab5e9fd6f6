package postgres

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/db/sql/silence"
)

// session records the settings that polls have left on a connection.
//
// BEGIN, the settings and COMMIT cost the server a quarter of a small fetch. The first
// poll on a direct connection therefore makes its settings last, and later polls send only
// their statements. Every other transaction begins by restoring the earlier values until its end.
//
// Nobody else meets these settings: the store opens its own connections, even if it is
// configured from an application's pool, and leaves nothing on a pooler's sessions.
type session struct {
	ready    bool // the settings are known to be in force, with limits
	limits   silence.Limits
	original []setting // the values before the first poll
}

const sessionKey = "postrider.session"

// sessionSettings have nothing about durability, so they cannot weaken a commit. A poll has no
// BEGIN that could name its isolation level.
var sessionSettings = append(slices.Clip(plannerSettings), genericPlans, setting{"default_transaction_isolation", "read committed"})

func sessionOf(pg *pgconn.PgConn) *session {
	s, ok := pg.CustomData()[sessionKey].(*session)
	if !ok {
		s = &session{}
		pg.CustomData()[sessionKey] = s
	}
	return s
}

// poll is [client.run] for frequent reads, which must tolerate plannerSettings. The statements
// are still one transaction, because one Sync ends them.
func (db *client) poll(ctx context.Context, settings []setting, list ...statement) (err error) {
	ctx, cancel := silence.Bound(ctx, db.cfg.StatementTimeout+5*time.Second)
	defer cancel()
	conn, err := db.acquire(ctx)
	if err != nil {
		return err
	}
	defer func() { db.release(conn, err) }()
	pg := conn.Value
	direct, err := db.naming.Direct(ctx, pg)
	if err != nil {
		return err
	}
	if !direct || len(db.always) > 0 { // tenants share connections, but not their settings
		return db.transact(ctx, pg, settings, list)
	}
	s, limits := sessionOf(pg), silence.Of(ctx)
	all := slices.Concat(beyondSession(settings), list, db.guards)
	err = db.nameOnce(ctx, pg, all)
	if err != nil {
		db.naming.Note(err)
		return err
	}
	if !s.ready || s.limits != limits {
		apply := statement{sql: selectSettings(db.withCommon(sessionSettings), false) + limits.PostgresSession()}
		all = slices.Concat([]statement{begin}, s.restore(false), []statement{s.save(), apply}, all, []statement{commit})
	}
	err = pipeline(ctx, pg, all)
	s.ready, s.limits = err == nil, limits // an error may have rolled the settings back
	db.naming.Note(err)
	return err
}

// nameOnce is [name] for statements that are sent without a transaction's settings.
func (db *client) nameOnce(ctx context.Context, pg *pgconn.PgConn, list []statement) error {
	if named(pg, list) {
		return nil
	}
	return name(ctx, pg, db.configure(silence.Of(ctx), nil), list)
}

// beyondSession returns the statement for the settings that are not the session's, if there are any.
func beyondSession(settings []setting) []statement {
	further := slices.DeleteFunc(slices.Clone(settings), func(set setting) bool { return slices.Contains(sessionSettings, set) })
	if len(further) == 0 {
		return nil
	}
	return []statement{{sql: selectSettings(further, true)}}
}

// save reads the values that a transaction must get back. Each transaction names its own
// isolation level, search path and statement timeout, and the TCP settings suit them all.
func (s *session) save() statement {
	names := []string{"idle_in_transaction_session_timeout", "transaction_timeout", genericPlans.name}
	for _, set := range plannerSettings {
		names = append(names, set.name)
	}
	return statement{
		sql: "SELECT pg_catalog.current_setting('" + strings.Join(names, "', true), pg_catalog.current_setting('") + "', true)",
		row: func(v [][]byte) error {
			s.original = nil
			for i, value := range v {
				if value != nil { // older servers lack transaction_timeout
					s.original = append(s.original, setting{names[i], string(value)})
				}
			}
			return nil
		},
	}
}

// restore returns the statement that brings back the original values, if a poll has changed them.
// It also stops the timer of a poll's transaction_timeout, which a longer value would not extend.
func (s *session) restore(local bool) []statement {
	if len(s.original) == 0 {
		return nil
	}
	return []statement{{sql: selectSettings(s.original, local)}}
}

// beginOn puts the start of a transaction before the statements. The transaction then runs as
// on a connection that has never polled.
func beginOn(pg *pgconn.PgConn, list ...statement) []statement {
	return slices.Concat([]statement{begin}, sessionOf(pg).restore(true), list)
}

// selectSettings applies settings until the end of the transaction if local, and else of the session.
func selectSettings(settings []setting, local bool) string {
	items := make([]string, len(settings))
	for i, set := range settings {
		items[i] = fmt.Sprintf("pg_catalog.set_config('%s', %s, %t)", set.name, literal(set.value), local)
	}
	return "SELECT " + strings.Join(items, ", ")
}
