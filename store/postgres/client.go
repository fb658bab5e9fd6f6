package postgres

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/internal/db/postgres/pgserver"
	"github.com/postrider/postrider/internal/db/postgres/pgtext"
	"github.com/postrider/postrider/internal/db/sql/silence"
)

// client owns the connections to the server, and runs transactions on them.
type client struct {
	cfg  Config
	sql  queries
	pool *pool
	// opened is what Open learned; nil until it succeeded.
	opened atomic.Pointer[opened]
	// always are settings of every transaction, above its own.
	always []setting
	// guards are statements that end every transaction, see guardPolicies.
	guards []statement
	// naming says where prepared statements last.
	naming  pgserver.Naming
	lineage lineage
}

// prepare sets what every connection of the store has.
func (c Config) prepare(ctx context.Context, cc *pgconn.Config) {
	if cc.RuntimeParams == nil {
		cc.RuntimeParams = map[string]string{}
	}
	if cc.RuntimeParams["application_name"] == "" {
		cc.RuntimeParams["application_name"] = c.ApplicationName
	}
	pgtext.SpeakUTF8(cc)
	if cc.ConnectTimeout == 0 || cc.ConnectTimeout > c.ConnectTimeout {
		cc.ConnectTimeout = c.ConnectTimeout
	}
	pgserver.ShareAmongHosts(ctx, cc, c.ConnectTimeout)
}

func (c Config) url(ctx context.Context) (string, error) {
	if c.URLFunc != nil {
		return c.URLFunc(ctx)
	}
	return c.URL, nil
}

// connConfig returns the settings of one new connection.
func (c Config) connConfig(ctx context.Context) (*pgconn.Config, error) {
	if c.ConnConfigFunc != nil {
		return c.givenConfig(ctx)
	}
	url, err := c.url(ctx)
	if err != nil {
		return nil, fmt.Errorf("connection string: %w", err)
	}
	pc, err := pgxpool.ParseConfig(url) // it takes out the parameters that are not the server's
	if err != nil {
		return nil, fmt.Errorf("connection string: %w", redact(err))
	}
	pgserver.VerifyIfAsked(pc.ConnConfig)
	c.prepare(ctx, &pc.ConnConfig.Config)
	return &pc.ConnConfig.Config, nil
}

// directConfig returns the settings of a connection for LISTEN or for tailing.
func (db *client) directConfig(ctx context.Context) (*pgconn.Config, error) {
	c := db.cfg
	if c.DirectURL != "" || c.DirectURLFunc != nil {
		c.URL, c.URLFunc, c.ConnConfigFunc = c.DirectURL, c.DirectURLFunc, nil
	}
	cc, err := c.connConfig(ctx)
	if err == nil {
		pgserver.Track(db.pool.tracker, cc)
	}
	return cc, err
}

// acquire returns a connection for the relay's usual work.
func (db *client) acquire(ctx context.Context) (*pooled, error) {
	return db.acquireFor(ctx, connpool.Work)
}

// acquireFor waits for a connection for a bounded time: with every connection
// stuck, a method must fail and not wait for ever.
func (db *client) acquireFor(ctx context.Context, kind connpool.Kind) (*pooled, error) {
	if !db.pool.wanted.Load() {
		return nil, errNotOpen
	}
	ctx, cancel := context.WithTimeout(ctx, db.cfg.ConnectTimeout)
	defer cancel()
	conn, err := db.pool.Acquire(ctx, kind)
	if errors.Is(err, connpool.ErrClosed) {
		return nil, errNotOpen
	}
	if err != nil {
		return nil, fmt.Errorf("connection: %w", redact(err))
	}
	return conn, nil
}

// release gives a connection back after a method that ended with err. If the
// server can no longer be trusted to be the primary (it is read-only, in
// recovery, shutting down), all pooled connections go: after a failover they may
// all be of the old one, and the next will resolve the name again.
func (db *client) release(conn *pooled, err error) {
	pg := conn.Value
	if err != nil && !pg.IsClosed() && pg.TxStatus() != 'I' {
		db.rollback(pg)
	}
	switch {
	case isTimeout(err) && pg.IsClosed():
		// The others may be silent too, and each would cost another timeout. That of the lease
		// stays, because it holds the session lock.
		db.pool.Reset(connpool.Work, connpool.Query)
	case isStale(err):
		db.distrust()
	case db.pool.pacers[conn.Kind()].Due(err):
		db.pool.Refresh(conn.Kind())
	}
	if pg.IsClosed() || pg.IsBusy() || pg.TxStatus() != 'I' {
		conn.Discard()
		return
	}
	conn.Release()
}

// rollback ends a failed transaction, so that the connection can be kept.
func (db *client) rollback(pg *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if _, err := pg.Exec(ctx, "ROLLBACK").ReadAll(); err != nil {
		closeNow(pg)
	}
}

// closeNow closes a connection without waiting for a server that is gone.
func closeNow(pg *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_ = pg.Close(ctx)
}

// distrust discards the pooled connections: the server is not the primary.
func (db *client) distrust() { db.pool.ResetAll() }

// Close implements relay.Store. Methods that are under way keep their
// connection until they end.
func (s *Store) Close() error {
	return s.db.close()
}

func (db *client) close() error {
	db.opened.Store(nil)
	db.pool.tracker.Close()
	db.pool.Close()
	return nil
}

// statement is one statement of a pipeline.
type statement struct {
	sql    string
	name   string // of the prepared statement, where it is one
	params []param
	// row is called for each row of the result; the values are valid during the
	// call only. nil ignores rows.
	row func(values [][]byte) error
	// fields, if set, is told the columns of the result before its first row.
	fields func([]pgconn.FieldDescription) error
	// affected, if set, is given the number of rows of the command.
	affected *int
}

// setting is a configuration parameter of the server, with its value.
type setting struct{ name, value string }

// binaryResults asks for all columns in binary.
var binaryResults = []int16{1}

// run sends the statements as one transaction in one round trip: BEGIN, the
// settings, the statements, COMMIT, one Sync. If one fails, the server skips the
// rest and nothing is committed.
//
// READ COMMITTED is named because a role's default may be another; each
// statement has a snapshot of its own.
func (db *client) run(ctx context.Context, settings []setting, list ...statement) error {
	return db.runAs(ctx, connpool.Work, settings, list)
}

// runLease does the same over the connection of the leases.
func (db *client) runLease(ctx context.Context, list ...statement) error {
	return db.runAs(ctx, connpool.Lease, leaseSettings, list)
}

func (db *client) runAs(ctx context.Context, kind connpool.Kind, settings []setting, list []statement) error {
	ctx, cancel := silence.Bound(ctx, db.cfg.StatementTimeout+5*time.Second)
	defer cancel()
	conn, err := db.acquireFor(ctx, kind)
	if err != nil {
		return err
	}
	return db.runOn(ctx, conn, settings, list)
}

// runOn runs a transaction and gives the connection back.
func (db *client) runOn(ctx context.Context, conn *pooled, settings []setting, list []statement) (err error) {
	defer func() { db.release(conn, err) }()
	return db.transact(ctx, conn.Value, settings, list)
}

func (db *client) transact(ctx context.Context, pg *pgconn.PgConn, settings []setting, list []statement) error {
	direct, err := db.naming.Direct(ctx, pg)
	if err != nil {
		return err
	}
	if direct {
		settings = append(slices.Clip(settings), genericPlans)
	}
	configure := db.configure(silence.Of(ctx), settings)
	all := slices.Concat(beginOn(pg, configure), list, db.guards)
	if direct {
		if err := name(ctx, pg, configure, all[1:]); err != nil {
			db.naming.Note(err)
			return err
		}
	}
	all = append(all, commit)
	err = pipeline(ctx, pg, all)
	db.naming.Note(err)
	return err
}

var (
	begin  = statement{sql: "BEGIN ISOLATION LEVEL READ COMMITTED"}
	commit = statement{sql: "COMMIT"}
)

// configure makes one statement of all settings of a transaction.
func (db *client) configure(limits silence.Limits, settings []setting) statement {
	return statement{sql: selectSettings(db.withCommon(settings), true) + limits.Postgres()}
}

// withCommon adds the settings of every statement. search_path is pinned so that
// nobody's function of a known name is called with our rights.
func (db *client) withCommon(settings []setting) []setting {
	common := []setting{{"search_path", "pg_catalog"}, {"statement_timeout", milliseconds(db.cfg.StatementTimeout)}}
	return slices.Concat(common, settings, db.always)
}

// pipeline sends statements with one Sync and reads all their results.
func pipeline(ctx context.Context, pg *pgconn.PgConn, list []statement) error {
	batch := &pgconn.Batch{}
	for _, st := range list {
		values := make([][]byte, len(st.params))
		oids := make([]uint32, len(st.params))
		formats := make([]int16, len(st.params))
		for i, p := range st.params {
			values[i], oids[i], formats[i] = p.value, p.oid, 1
		}
		if st.name != "" {
			batch.ExecPrepared(st.name, values, formats, binaryResults)
			continue
		}
		batch.ExecParams(st.sql, values, oids, formats, binaryResults)
	}
	results := pg.ExecBatch(ctx, batch)
	var failed error
	for i := 0; results.NextResult(); i++ {
		reader := results.ResultReader()
		if list[i].fields != nil && failed == nil {
			failed = list[i].fields(reader.FieldDescriptions())
		}
		for reader.NextRow() {
			if list[i].row != nil && failed == nil {
				failed = list[i].row(reader.Values())
			}
		}
		tag, err := reader.Close()
		if err == nil && list[i].affected != nil {
			*list[i].affected = int(tag.RowsAffected())
		}
	}
	if err := results.Close(); err != nil {
		return err
	}
	return failed
}

// # Prepared statements
//
// Planning the fetch costs more than a fetch of a few rows. On a connection that
// goes to the server itself each statement is prepared once, under a name made
// of its text, and planned once, without its parameters' values: the plans that
// are wanted do not depend on them. plan_test.go looks at the plans made with
// the values; burst_test.go counts the rows that the others read.
//
// Behind a pooler, which [pgserver.Naming] detects, statements stay unnamed and are
// planned each time.

// namesOn returns the names of a connection's prepared statements, by their text.
func namesOn(pg *pgconn.PgConn) map[string]string {
	names, ok := pg.CustomData()[preparedKey].(map[string]string)
	if !ok {
		names = map[string]string{}
		pg.CustomData()[preparedKey] = names
	}
	return names
}

const preparedKey = "postrider.prepared"

var genericPlans = setting{"plan_cache_mode", "force_generic_plan"}

// maxPrepared bounds the plans in the memory of a server's session. One outbox has a
// few dozen statements; many schemas have as many each.
const maxPrepared = 300

// named gives the statements their names, and reports whether all of them are prepared already.
func named(pg *pgconn.PgConn, list []statement) bool {
	names := namesOn(pg)
	for i := range list {
		if list[i].name = names[list[i].sql]; list[i].name == "" {
			return false
		}
	}
	return true
}

// name gives each of the statements its name, and prepares those that the
// connection has not met. configure is the statement of the transaction's
// settings: preparing locks the tables too, and must not wait longer for them.
func name(ctx context.Context, pg *pgconn.PgConn, configure statement, list []statement) error {
	names := namesOn(pg)
	if len(names) > maxPrepared {
		if _, err := pg.Exec(ctx, "DEALLOCATE ALL").ReadAll(); err != nil {
			return err
		}
		clear(names)
	}
	var missing []statement
	for i := range list {
		st := &list[i]
		if st.name = names[st.sql]; st.name != "" {
			continue
		}
		sum := sha256.Sum256([]byte(st.sql))
		st.name = "postrider_" + hex.EncodeToString(sum[:12])
		if !slices.ContainsFunc(missing, func(other statement) bool { return other.name == st.name }) {
			missing = append(missing, *st)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	n, err := prepare(ctx, pg, configure, missing)
	for _, st := range missing[:n] {
		names[st.sql] = st.name
	}
	return err
}

// prepare names statements for the session, and returns how many of them the server took
// before an error. Those outlast the rollback that comes with the connection's release.
//
// It takes one round trip. A call that times out loses its connection, so a first call
// with many round trips could time out on every new connection to a distant server.
//
// The search_path must be the one that the statements will run with, or the server would
// look up their functions again, and by a path that a role's default decides.
func prepare(ctx context.Context, pg *pgconn.PgConn, configure statement, list []statement) (n int, err error) {
	requests := pg.StartPipeline(ctx)
	for _, st := range beginOn(pg, configure) {
		requests.SendQueryParams(st.sql, nil, nil, nil, nil)
	}
	for _, st := range list {
		oids := make([]uint32, len(st.params))
		for i, p := range st.params {
			oids[i] = p.oid
		}
		requests.SendPrepare(st.name, st.sql, oids)
	}
	requests.SendQueryParams(commit.sql, nil, nil, nil, nil)
	for err = requests.Sync(); err == nil && n < len(list); {
		var result any
		result, err = requests.GetResults()
		if _, ok := result.(*pgconn.StatementDescription); ok {
			n++
		}
	}
	return n, cmp.Or(err, requests.Close())
}

// # Restored from a snapshot
//
// A server that was put back to a snapshot of its volume has the same system
// identifier and the same timeline, and gives ids again that this relay knows as
// other events. What betrays it is its log, which is shorter than it was: the
// position up to which it is written never goes back otherwise. Each time that it
// does raises a counter that is part of the server's identity.
//
// A server that was restored and has written more since than it had before stays
// unseen, and does no harm: each settle names event ids too, and each fetch
// probes the ids in flight.
type lineage struct {
	mu       sync.Mutex
	server   string
	position int64
	restores int
}

// tornLog is how far the log may go back in a crash: its last page may have been
// written with half a record, which is dropped at the next start.
const tornLog = 64 << 10

// reached is how far the log is known to be written. A statement that is sent
// after this was asked must find it so.
func (l *lineage) reached() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.position
}

// identity makes the server's identity of what it says of itself. before is what
// reached returned before it was asked: answers may come in another order.
func (l *lineage) identity(answer string, before int64) string {
	server, at, _ := strings.Cut(answer, "@")
	position, _ := strconv.ParseInt(at, 10, 64) // 0 where it is not known
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case server != l.server:
		l.server, l.position = server, position
	case position > 0 && position+tornLog < before:
		l.restores++
		l.position = position
	default:
		l.position = max(l.position, position)
	}
	if l.restores == 0 {
		return server
	}
	return fmt.Sprintf("%s, restored %d times", server, l.restores)
}
