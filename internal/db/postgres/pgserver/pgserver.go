// Package pgserver lets connections to PostgreSQL follow a switchover. Every connection of pgx
// starts from a pgconn.Config, so [Track] serves pools, listeners and replication alike.
package pgserver

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/db/switchover"
)

// ID is the expression for [switchover.Server.ID]. A clone has its origin's system identifier and
// timeline, but not its start time. It needs no privilege.
const ID = `pg_catalog.concat(EXTRACT(epoch FROM pg_catalog.pg_postmaster_start_time()), '/', pg_catalog.current_database())`

const queryServer = `SELECT ` + ID + `,
	pg_catalog.concat(pg_catalog.host(pg_catalog.inet_server_addr()), ':', pg_catalog.current_setting('port'), '/', pg_catalog.current_database()),
	pg_catalog.current_setting('transaction_read_only')`

const queryProcess = `SELECT EXTRACT(epoch FROM pg_catalog.pg_postmaster_start_time()), pg_catalog.pg_backend_pid()`

// queryData reads the system identifier and the timeline, which a promotion changes at once.
const queryData = `SELECT pg_catalog.concat_ws('/', system_identifier,
	pg_catalog.left(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_insert_lsn()), 8), pg_catalog.current_database())
FROM pg_catalog.pg_control_system() WHERE NOT pg_catalog.pg_is_in_recovery()`

// queryLineage has no row on a standby, and fails where the provider hides the log.
const queryLineage = `SELECT pg_catalog.concat_ws(' ', system_identifier, pg_catalog.pg_current_wal_flush_lsn() - '0/0',
	COALESCE(pg_catalog.pg_last_wal_replay_lsn() - '0/0', 0),
	(SELECT oid FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database()))
FROM pg_catalog.pg_control_system() WHERE NOT pg_catalog.pg_is_in_recovery()`

// adminShutdown ends each session in an orderly shutdown.
const adminShutdown = "57P01"

const (
	endedKey  = "postrider.ended"
	serverKey = "postrider.server"
)

// BeforeConnect returns the hook with which a pool gives each connection new settings, and adds it to t.
func BeforeConnect(t *switchover.Tracker, settings func(context.Context) (*pgconn.Config, error)) func(context.Context, *pgx.ConnConfig) error {
	return func(ctx context.Context, cc *pgx.ConnConfig) error {
		fresh, err := settings(ctx)
		if err == nil {
			Track(t, fresh)
			cc.Config = *fresh
		}
		return err
	}
}

// Track adds the connections of cc to t, unless t is nil.
func Track(t *switchover.Tracker, cc *pgconn.Config) {
	if t == nil {
		return
	}
	keepsOpen := cc.OnPgError
	cc.OnPgError = func(pg *pgconn.PgConn, err *pgconn.PgError) bool {
		// A session that finds its server's main process dead has the same code, from another routine.
		if id, ok := pg.CustomData()[serverKey].(string); ok && err.Code == adminShutdown && err.Routine == "ProcessInterrupts" {
			t.NoteShutdown(id)
		}
		return keepsOpen == nil || keepsOpen(pg, err)
	}
	first := cc.AfterConnect
	cc.AfterConnect = func(ctx context.Context, pg *pgconn.PgConn) error {
		if cc.ConnectTimeout > 0 { // pgx does not apply it to this hook
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, cc.ConnectTimeout)
			defer cancel()
		}
		if first != nil {
			if err := first(ctx, pg); err != nil {
				return err
			}
		}
		server, err := probe{pg}.Identify(ctx)
		if err == nil {
			socket, ended := pg.Conn(), new(atomic.Bool)
			pg.CustomData()[endedKey], pg.CustomData()[serverKey] = ended, server.ID
			t.Add(switchover.Link{Server: server, Closed: pg.CleanupDone(), End: func() {
				if !ended.Swap(true) { // otherwise it is the witness
					_ = socket.Close()
				}
			}})
		}
		return err
	}
}

// Ended reports whether a tracker has closed the connection's socket.
func Ended(pg *pgconn.PgConn) bool {
	ended, ok := pg.CustomData()[endedKey].(*atomic.Bool)
	return ok && ended.Load()
}

// Offer passes a connection that [Track] has added to [switchover.Tracker.Offer]. If the tracker
// wants it, clean is called first.
func Offer(t *switchover.Tracker, pg *pgconn.PgConn, clean func() error) (kept bool) {
	id, _ := pg.CustomData()[serverKey].(string)
	ended, _ := pg.CustomData()[endedKey].(*atomic.Bool)
	return t.Wants(id) && !pg.IsClosed() && clean() == nil && !ended.Swap(true) && t.Offer(id, probe{pg})
}

// Unidentified reports whether the server of a tracked connection may refuse [ID].
func Unidentified(pg *pgconn.PgConn) bool {
	return pg.CustomData()[serverKey] == switchover.Unidentified
}

// Dialer returns the function with which a tracker opens its probes.
func Dialer(settings func(context.Context) (*pgconn.Config, error)) func(context.Context) (switchover.Probe, error) {
	return func(ctx context.Context) (switchover.Probe, error) {
		cc, err := settings(ctx)
		if err != nil {
			return nil, err
		}
		pg, err := pgconn.ConnectConfig(ctx, cc)
		if err != nil {
			return nil, err
		}
		return probe{pg}, nil
	}
}

// Router returns the function for [switchover.Tracker.Sharing].
func Router(settings func(context.Context) (*pgconn.Config, error)) func(context.Context) switchover.Route {
	return func(ctx context.Context) switchover.Route {
		cc, err := settings(ctx)
		if err != nil {
			return switchover.Route{} // the probe reports it
		}
		if cc.ValidateConnect != nil { // with target_session_attrs, a database that turns read-only moves alone
			return switchover.Route{}
		}
		address := fmt.Appendln(nil, cc.Host, cc.Port, cc.RuntimeParams["options"]) // some providers name the server in the options
		for _, f := range cc.Fallbacks {
			address = fmt.Appendln(address, f.Host, f.Port)
		}
		return switchover.Route{Address: string(address), Login: cc.User + "@" + cc.Database}
	}
}

type probe struct{ pg *pgconn.PgConn }

var _ switchover.SQLProbe = probe{}

func (p probe) Identify(ctx context.Context) (switchover.Server, error) {
	row, err := p.row(ctx, queryServer, 3)
	if err != nil && p.pg.IsClosed() {
		return switchover.Server{}, err
	}
	if err != nil {
		return switchover.IfRefused(err)
	}
	return switchover.Server{ID: string(row[0]), Name: string(row[1]), Writable: string(row[2]) == "off"}, nil
}

// Process tells a pooler by the process id, which it makes up for its clients.
func (p probe) Process(ctx context.Context) string {
	row, err := p.row(ctx, queryProcess, 2)
	if err != nil || string(row[1]) != fmt.Sprint(p.pg.PID()) {
		return ""
	}
	return string(row[0])
}

// Count names its isolation level, because a serializable read could abort the application's writes.
func (p probe) Count(ctx context.Context, query string) (int64, error) {
	row, err := p.row(ctx, fmt.Sprintf("SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SELECT pg_catalog.count(*) FROM (%s LIMIT %d) pending", query, switchover.MaxCount), 1)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(string(row[0]), 10, 64)
}

func (p probe) Data(ctx context.Context) (string, error) { return p.Value(ctx, queryData) }

// Lineage implements [switchover.LineageProbe].
func (p probe) Lineage(ctx context.Context) (l switchover.Lineage, err error) {
	text, err := p.Value(ctx, queryLineage)
	if err != nil {
		return l, err
	}
	var system, database string
	_, err = fmt.Sscan(text, &system, &l.Written, &l.Replayed, &database)
	l.Cluster = system + "/" + database
	return l, err
}

func (p probe) Value(ctx context.Context, query string) (string, error) {
	row, err := p.row(ctx, "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; "+query, 1)
	if err != nil {
		return "", err
	}
	return string(row[0]), nil
}

// row uses the simple protocol, which poolers and replication connections accept too.
func (p probe) row(ctx context.Context, query string, columns int) ([][]byte, error) {
	results, err := p.pg.Exec(ctx, query).ReadAll()
	if err != nil {
		return nil, err
	}
	for _, r := range results {
		if len(r.Rows) == 1 && len(r.Rows[0]) == columns {
			return r.Rows[0], nil
		}
	}
	return nil, errors.New("unexpected answer of the server")
}

func (p probe) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_ = p.pg.Close(ctx)
}
