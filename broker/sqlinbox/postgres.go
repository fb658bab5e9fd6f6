package sqlinbox

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/broker/internal/roundtrip"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/postgres/pgserver"
	"github.com/postrider/postrider/internal/db/postgres/pgtext"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/db/switchover"
	"github.com/postrider/postrider/internal/text/input"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// applyPostgres is the whole delivery of an event. The insert waits for another
// copy of the event that is being applied; if that one commits, there is no row
// here and the function is not called. RETURNING names no column and ON CONFLICT
// no target, so that INSERT is the only right needed on the inbox.
//
// The function's rows are counted so that it may return any type, or a set. MATERIALIZED keeps
// the planner from leaving out a call whose result is not used.
const (
	applyPostgres = claimPostgres + `, applied AS MATERIALIZED (
    SELECT {{schema}}.%s($5::text, $6::text, $7::text, $8::bytea, $9::jsonb, $2::text) FROM new
)
SELECT ` + answerPostgres + ` FROM applied HAVING pg_catalog.count(*) >= 0`

	recordPostgres = claimPostgres + ` SELECT ` + answerPostgres

	claimPostgres = `WITH new AS (
    INSERT INTO {{inbox}} (consumer, identity) SELECT $1::text, $2::text WHERE $3::text IN ('', ` + pgserver.ID + `) AND ` + inTime + `
    ON CONFLICT DO NOTHING RETURNING 1
)`

	// inTime has one value in a statement. Its time is when the server began it, and not when it arrived.
	inTime         = `pg_catalog.statement_timestamp() < $4::pg_catalog.timestamptz`
	answerPostgres = pgserver.ID + `, ` + inTime + `, pg_catalog.clock_timestamp()`
)

// connectTimeout is in seconds, for URLs that name none: shorter than a publish
// timeout, so that a call learns that there is no server.
const connectTimeout = "3"

type postgres struct {
	consumer, query string
	recordOnly      bool
	acceptDrops     bool
	// Names for check: the inbox, and the function with its parameters.
	inbox, function string

	naming pgserver.Naming
	// roundTrip is measured on direct connections only.
	roundTrip roundtrip.Quickest
}

func (c Config) openPostgres(url string) (target, error) {
	first, err := c.parsePostgres(url)
	if err != nil {
		return target{}, err
	}
	tracker := switchover.New(pgserver.Dialer(c.postgresSettings))
	db := stdlib.OpenDB(*first, stdlib.OptionBeforeConnect(pgserver.BeforeConnect(tracker, c.postgresSettings)))
	db.SetMaxOpenConns(c.MaxConns)
	db.SetMaxIdleConns(c.MaxConns)
	db.SetConnMaxIdleTime(5 * time.Minute)
	expand := func(text string) string { return c.names().Expand(outbox.Postgres, text) }
	p := &postgres{
		consumer: c.Consumer,
		query:    expand(fmt.Sprintf(applyPostgres, sqldialect.Postgres.Quote(c.Apply))),
		inbox:    expand("{{inbox}}"),
		function: expand("{{schema}}." + sqldialect.Postgres.Quote(c.Apply) + "(text,text,text,bytea,jsonb,text)"),
	}
	p.acceptDrops = c.AcceptDrops
	if c.RecordOnly {
		p.recordOnly, p.query = true, expand(recordPostgres)
	}
	return target{db, p, tracker}, nil
}

// postgresSettings reads the URL and the files that it names again for each connection: a
// password or a certificate that was changed needs no restart.
func (c Config) postgresSettings(ctx context.Context) (*pgconn.Config, error) {
	url, err := c.connectionURL(ctx)
	if err != nil {
		return nil, &notConnected{err}
	}
	fresh, err := c.parsePostgres(url)
	if err != nil {
		return nil, &notConnected{err}
	}
	pgserver.ShareAmongHosts(ctx, &fresh.Config, time.Minute) // the deadline is the caller's
	return &fresh.Config, nil
}

// parsePostgres never repeats the URL in an error: it may hold a password.
func (c Config) parsePostgres(text string) (*pgx.ConnConfig, error) {
	u, query, err := c.serverURL(text, "sslrootcert", "sslcert", "sslkey")
	if err != nil {
		return nil, err
	}
	if c.TLS.CAFile != "" && !query.Has("sslmode") {
		// The driver's own default would not look at the certificate, and go on
		// without TLS where the server has none.
		query.Set("sslmode", "verify-full")
	}
	if !query.Has("connect_timeout") {
		query.Set("connect_timeout", connectTimeout)
	}
	u.RawQuery = encode(query)
	if err := input.CheckPostgresFiles(u.String()); err != nil {
		return nil, fmt.Errorf("sql inbox: %w", err)
	}
	cc, err := pgx.ParseConfig(u.String())
	if err != nil {
		return nil, fmt.Errorf("sql inbox: url: %w", pgtext.ParseCause(err))
	}
	pgserver.VerifyIfAsked(cc)
	if cc.RuntimeParams["application_name"] == "" {
		cc.RuntimeParams["application_name"] = "postrider"
	}
	// The checks use unnamed statements, which a pooler in transaction mode can serve.
	cc.DefaultQueryExecMode = pgx.QueryExecModeExec
	cc.StatementCacheCapacity, cc.DescriptionCacheCapacity = 0, 0
	return cc, nil
}

func (*postgres) connect(ctx context.Context, db *sql.DB) (*sql.Conn, error) { return db.Conn(ctx) }

// checkPostgres reads catalogs only; a missing object gives NULL.
const checkPostgres = `SELECT pg_is_in_recovery() OR current_setting('transaction_read_only') = 'on',
    current_setting('synchronous_commit') = 'off', current_setting('fsync') = 'off',
    has_table_privilege(to_regclass($1::text), 'INSERT'),
    has_function_privilege(to_regprocedure($2::text), 'EXECUTE'),
    (SELECT provolatile = 'v' FROM pg_catalog.pg_proc WHERE oid = to_regprocedure($2::text)),
    (SELECT proisstrict FROM pg_catalog.pg_proc WHERE oid = to_regprocedure($2::text))`

func (p *postgres) check(ctx context.Context, db *sql.DB) ([]relay.Finding, error) {
	var readOnly, early, unsynced bool
	var inbox, function, volatile, strict sql.NullBool
	if err := db.QueryRowContext(ctx, checkPostgres, p.inbox, p.function).Scan(&readOnly, &early, &unsynced, &inbox, &function, &volatile, &strict); err != nil {
		return nil, err
	}
	var found findings
	found.add(readOnly, sqlcode.ReadOnlyHint, "the inbox's server is read-only")
	found.add(early, "turn synchronous_commit on for the broker's role", "the inbox's server answers commits before they are on the disk: a crash loses accepted events")
	found.add(unsynced, "turn fsync on", "the inbox's server has fsync off: a power failure loses accepted events, and may ruin the database")
	found.add(!inbox.Valid, `run "postrider migrate up" in that database`, "there is no table %s", p.inbox)
	found.add(inbox.Valid && !inbox.Bool, "grant INSERT on it to the broker's role", "table %s cannot be written", p.inbox)
	if p.recordOnly {
		return found, nil
	}
	found.add(!function.Valid, "create it, or name another with the option apply", "there is no function %s", p.function)
	found.add(function.Valid && !function.Bool, "grant EXECUTE on it to the broker's role", "function %s cannot be called", p.function)
	found.add(volatile.Valid && !volatile.Bool, "declare it VOLATILE, as is the default", "function %s is not volatile: it may be called for repeated events too, and cannot change anything", p.function)
	if strict.Bool && !p.acceptDrops {
		found = append(found, p.strictFinding())
	}
	return found, nil
}

func (p *postgres) strictFinding() relay.Finding {
	return relay.Finding{
		Problem: fmt.Sprintf("function %s is STRICT: tombstones, whose payload is NULL, are accepted and it is not called", p.function),
		Hint:    "declare it CALLED ON NULL INPUT, as is the default",
	}
}

const isStrict = `SELECT EXISTS (SELECT FROM pg_catalog.pg_proc WHERE oid = to_regprocedure($1::text) AND proisstrict)`

func (p *postgres) checkStrict(ctx context.Context, db *sql.DB) (rule dropguard.Rule, err error) {
	var strict bool
	if err = db.QueryRowContext(ctx, isStrict, p.function).Scan(&strict); strict {
		rule = dropguard.All(p.strictFinding())
	}
	return rule, err
}

// classCode is the class of SQLSTATEs about names, types and syntax.
const classCode = "42"

// raiseRoutine is the server's routine that executes RAISE in PL/pgSQL. A function may
// refuse an event with a code that, from the server, would not be about the event.
const raiseRoutine = "exec_stmt_raise"

// classify sorts by SQLSTATE. What was said while a function ran is left out: it
// may quote the event. Names of constraints are no secret.
func (p *postgres) classify(err error) error {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		if _, ok := errors.AsType[*notConnected](err); ok {
			return relay.Unavailable(relay.Hint(err, cmp.Or(relay.HintOf(err), "check the broker's URL and the files that it names")))
		}
		if _, ok := errors.AsType[*pgconn.ConnectError](err); ok {
			return relay.Unavailable(relay.Hint(pgtext.RealCause(err), "check that the server runs and that host and port in the broker's URL are right"))
		}
		return err // the connection broke: it may have committed or not
	}
	kind, raised := sqlcode.Postgres(pg), pg.Routine == raiseRoutine
	if kind.Busy() || kind.In(sqlcode.Timeout, sqlcode.Internal, sqlcode.StorageFailure) || !raised && sessionFailed(kind, pg.Code) {
		err = fmt.Errorf("rolled back by the server (SQLSTATE %s)", pg.Code)
		if kind == sqlcode.Internal && pg.Where != "" { // in the function: extensions raise it for data that they cannot parse
			return relay.Ambiguous(err)
		}
		return err
	}
	hint := hintFor(kind, pg.Code)
	if hint == "" && !raised {
		hint = setupHint(pg.Code)
	}
	if kind == sqlcode.TooLarge && pg.Where == "" { // not in the function, and an inbox row is never too large
		hint = "the server has no transaction ids left: see its log, and vacuum"
	}
	if hint != "" {
		what := pg.Message
		if pg.Where != "" { // the functions that it happened in
			what, hint = "the function cannot work", hint+"; the server's log has its message"
		}
		return relay.Unavailable(relay.Hint(fmt.Errorf("%s (SQLSTATE %s)", what, pg.Code), hint))
	}
	what := "refused"
	if pg.ConstraintName != "" {
		what = fmt.Sprintf("refused by constraint %q", pg.ConstraintName)
	}
	return relay.Rejected(relay.Hint(fmt.Errorf("%s (SQLSTATE %s)", what, pg.Code), "the server's log has the function's message"))
}

// hintFor tells the failures that would meet any event, and what to do.
func hintFor(kind sqlcode.Kind, state string) string {
	switch kind {
	case sqlcode.NoTable, sqlcode.NoFunction, sqlcode.NoSchema:
		return `make the inbox with "postrider migrate up" in that database, and the function that the option apply names`
	case sqlcode.Denied:
		return "grant the broker's role USAGE on the schema, INSERT on the inbox and EXECUTE on the function, which may be SECURITY DEFINER"
	case sqlcode.NoDatabase:
		return "create the database, or correct its name in the broker's URL"
	case sqlcode.ReadOnly:
		return sqlcode.ReadOnlyHint
	case sqlcode.LoginRefused:
		return "check user and password in the broker's URL, and the server's pg_hba.conf"
	case sqlcode.NoResources, sqlcode.DiskFull, sqlcode.NoConnectionLeft, sqlcode.LimitReached:
		return "the server is short of connections, memory or disk"
	case sqlcode.Disconnected, sqlcode.ProtocolViolation, sqlcode.Interrupted, sqlcode.Stopping, sqlcode.ServerFailure:
		return "the server is shutting down, starting, or in trouble: see its log"
	}
	if strings.HasPrefix(state, classCode) {
		return "correct the function that the option apply names"
	}
	return ""
}

// sessionFailed reports the server's errors that are about one session or transaction.
func sessionFailed(kind sqlcode.Kind, state string) bool {
	switch state[:min(2, len(state))] {
	case "03", "26", "72": // an unfinished statement, a prepared statement that a pooler lost, an old snapshot
		return true
	}
	return kind.In(sqlcode.IdleTimeout, sqlcode.TransactionTimeout)
}

// setupHint is hintFor for the codes that fail every event only if the server itself
// reports them. These are outages: an exhausted sequence, and classes such as 25, 2D, 2F, 55 and HV.
func setupHint(state string) string {
	if state == "2200H" {
		return "a sequence has reached its limit: raise it"
	}
	switch state[:min(2, len(state))] {
	case "0B", "25", "2D", "2F", "3B": // transaction control, a missing RETURN
		return "correct the function that the option apply names: it must return and must not control the transaction"
	case "0L", "0P", "2B", "55", "F0", "HV": // roles, dependencies, an object's state, configuration, foreign tables
		return "an object that the function uses is not ready, for example a published table without a replica identity"
	}
	return ""
}
