package sqlinbox

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
	"github.com/postrider/postrider/internal/db/mysql/mysqlurl"
	"github.com/postrider/postrider/internal/db/sql/reconnect"
	"github.com/postrider/postrider/internal/db/switchover"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// The whole delivery of an event is one request, which the server runs up to its
// first error. The insert waits for another copy of the event that is being applied;
// if that one commits, it inserts nothing and the function is not called.
//
// It is a function and no procedure because a function cannot end the transaction. A
// procedure that begins with START TRANSACTION, as many do, would commit the inbox row
// before its own work, and an event that it then refused would count as applied. It is
// called by SET because MariaDB's DO turns errors into warnings.
//
// IGNORE also skips a row that a CHECK or a foreign key refuses. So an event counts as a repeat
// only once a plain insert has met the duplicate key.
const (
	beginMySQL  = "START TRANSACTION; SET @postrider = " + mysqlserver.ID + "; SELECT @postrider; "
	recordMySQL = "INSERT IGNORE INTO {{inbox}} (consumer, identity) SELECT ?, ? FROM DUAL WHERE CAST(? AS BINARY) IN ('', @postrider)"
	countMySQL  = "; SET @postrider_new = ROW_COUNT()"
	applyMySQL  = "SET @postrider = IF(@postrider_new = 0, NULL, %s(?, ?, ?, ?, ?, ?))"
	commitMySQL = "; COMMIT; SELECT CAST(@postrider_new AS CHAR)"
	repeatMySQL = "START TRANSACTION; INSERT INTO {{inbox}} (consumer, identity) VALUES (?, ?)"
)

// duplicateKey is the number of ER_DUP_ENTRY.
const duplicateKey = 1062

// sessionMySQL is set on each connection.
var sessionMySQL = mysqlurl.Session{
	// What does not fit a parameter of the function is refused, and not cut.
	Strict: true,
	// A request that was given up goes on waiting for its lock, on a connection of the
	// server's, and each further try would add one. So a wait for a lock ends after 10 s.
	TableLockWait: 10 * time.Second, RowLockWait: 10 * time.Second,
	// A failed transaction keeps its locks until our ROLLBACK comes, or for this long.
	Idle: time.Minute,
}

// idleMySQL ends an unused connection well before wait_timeout does.
const idleMySQL = 20 * time.Second

type mysqlServer struct {
	consumer, query, repeat string
	recordOnly              bool
	// For check: the names as they are configured, the insert, and the quoted function.
	schema, table, record, function string
}

func (c Config) openMySQL(url string) (target, error) {
	if _, err := c.parseMySQL(url); err != nil {
		return target{}, err
	}
	tracker := switchover.New(mysqlserver.Dialer(c.mysqlSettings))
	db := sql.OpenDB(mysqlConnector{mysqlserver.Connector{Settings: c.mysqlSettings, Tracker: tracker, KeepIsolation: true}})
	db.SetMaxOpenConns(c.MaxConns)
	db.SetMaxIdleConns(c.MaxConns)
	db.SetConnMaxIdleTime(idleMySQL)
	s := &mysqlServer{
		consumer: c.Consumer, recordOnly: c.RecordOnly, schema: c.Schema, table: c.Inbox,
		record: c.names().Expand(outbox.MySQL, recordMySQL), function: "`" + c.Apply + "`",
		repeat: c.names().Expand(outbox.MySQL, repeatMySQL),
	}
	if c.Schema != "" {
		s.function = c.names().Expand(outbox.MySQL, "{{schema}}.") + s.function
	}
	work := s.record + countMySQL
	if !c.RecordOnly {
		work += "; " + fmt.Sprintf(applyMySQL, s.function)
	}
	s.query = beginMySQL + work + commitMySQL
	return target{db, s, tracker}, nil
}

// parseMySQL never repeats the URL in an error: it may hold a password.
func (c Config) parseMySQL(text string) (*mysql.Config, error) {
	u, query, err := c.serverURL(text, "ssl-ca", "ssl-cert", "ssl-key")
	if err != nil {
		return nil, err
	}
	if c.TLS.CAFile != "" && !query.Has("ssl-mode") {
		query.Set("ssl-mode", "VERIFY_IDENTITY")
	}
	seconds, err := strconv.ParseUint(cmp.Or(query.Get("connect_timeout"), connectTimeout), 10, 16)
	if err != nil || seconds == 0 {
		return nil, errors.New("sql inbox: url: connect_timeout: not a number of seconds above 0")
	}
	query.Del("connect_timeout")
	u.RawQuery = query.Encode()
	cfg, err := mysqlurl.Parse(u.String())
	if err != nil {
		return nil, fmt.Errorf("sql inbox: url: %w", err)
	}
	cfg.Timeout, cfg.Logger = time.Duration(seconds)*time.Second, &mysql.NopLogger{}
	cfg.ConnectionAttributes = "program_name:postrider"
	cfg.MultiStatements, cfg.InterpolateParams = true, true
	cfg.MaxAllowedPacket = 0 // ask the server, which hangs up on who sends more
	return cfg, sessionMySQL.Apply(cfg)
}

// mysqlSettings reads the URL and the files that it names again for each connection:
// a password or a certificate that was changed needs no restart.
func (c Config) mysqlSettings(ctx context.Context) (*mysql.Config, error) {
	url, err := c.connectionURL(ctx)
	if err != nil {
		return nil, err
	}
	return c.parseMySQL(url)
}

// mysqlConnector marks the errors of connecting.
type mysqlConnector struct{ driver.Connector }

func (c mysqlConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, &notConnected{err}
	}
	return conn, nil
}

func (*mysqlServer) connect(ctx context.Context, db *sql.DB) (*sql.Conn, error) { return db.Conn(ctx) }

func (s *mysqlServer) apply(ctx context.Context, db *sql.DB, conn *sql.Conn, m *message, server string) (reached string, err error) {
	// Past database/sql, which would try a request that is too large again as a prepared
	// statement, and report the syntax error of that.
	var failed error
	err = conn.Raw(func(raw any) error {
		args, recorded := s.args(m, server), false
		if reached, recorded, failed = s.request(ctx, raw.(driver.QueryerContext), args); failed == nil {
			if recorded || server != "" && reached != server {
				return nil
			}
			failed = s.proveRepeat(ctx, raw.(driver.ExecerContext), args[:2])
		}
		// The next START TRANSACTION would commit this event's inbox row, so the
		// connection is kept only if the rollback was answered.
		if _, err := raw.(driver.ExecerContext).ExecContext(ctx, "ROLLBACK", nil); err != nil || needsNewSession(failed) {
			return driver.ErrBadConn
		}
		return nil
	})
	if needsNewSession(failed) {
		reconnect.CloseIdle(db)
	}
	return reached, cmp.Or(failed, err)
}

// proveRepeat returns why the inbox has skipped a row, unless it has that row. The caller rolls back.
func (s *mysqlServer) proveRepeat(ctx context.Context, session driver.ExecerContext, row []driver.NamedValue) error {
	_, err := session.ExecContext(ctx, s.repeat, row)
	if my, ok := errors.AsType[*mysql.MySQLError](err); ok && my.Number == duplicateKey {
		return nil
	}
	return cmp.Or(err, errors.New("the inbox has skipped a row that it does not have"))
}

// request returns the server's ID and whether the inbox row is new, once the COMMIT is answered.
func (s *mysqlServer) request(ctx context.Context, session driver.QueryerContext, args []driver.NamedValue) (reached string, recorded bool, _ error) {
	query := s.query
	if mysqlserver.Unidentified(session) {
		query = withoutID(query, mysqlserver.ID)
	}
	rows, err := session.QueryContext(ctx, query, args)
	if err != nil {
		return "", false, err
	}
	defer rows.Close() //nolint:errcheck // all answers were read, or one was an error
	row := make([]driver.Value, 1)
	if err := rows.Next(row); err != nil {
		return "", false, err
	}
	reached = fmt.Sprintf("%s", row[0])
	// This passes over the answers without rows. Close would too, but without regard to ctx.
	if err := rows.(driver.RowsNextResultSet).NextResultSet(); err != nil {
		return "", false, err
	}
	if err := rows.Next(row); err != nil {
		return "", false, err
	}
	return reached, fmt.Sprintf("%s", row[0]) != "0", nil
}

func (s *mysqlServer) args(m *message, server string) []driver.NamedValue {
	values := []any{s.consumer, m.identity, server}
	if !s.recordOnly {
		values = append(values, m.args()...)
	}
	args := make([]driver.NamedValue, len(values))
	for i, value := range values {
		args[i] = driver.NamedValue{Ordinal: i + 1, Value: value}
	}
	return args
}

// checkMySQL reads settings and the catalog; a table that the user cannot see gives NULL.
const checkMySQL = `SELECT CAST(@@read_only AS CHAR) NOT IN ('0', 'OFF'), @@innodb_flush_log_at_trx_commit IN (0, 2), @@log_bin AND @@sync_binlog <> 1,
    (SELECT max(engine) FROM information_schema.tables WHERE table_schema = coalesce(nullif(?, ''), database()) AND table_name = ?)`

func (s *mysqlServer) check(ctx context.Context, db *sql.DB) ([]relay.Finding, error) {
	var readOnly, early, unsynced bool
	var engine sql.NullString
	if err := db.QueryRowContext(ctx, checkMySQL, s.schema, s.table).Scan(&readOnly, &early, &unsynced, &engine); err != nil {
		return nil, err
	}
	var found findings
	found.add(readOnly, sqlcode.ReadOnlyHint, "the inbox's server is read-only")
	found.add(early, "set it to 1", "the inbox's server answers commits before they are on the disk (innodb_flush_log_at_trx_commit): a crash loses accepted events")
	found.add(unsynced, "set it to 1", "the inbox's server does not sync its binary log at each commit (sync_binlog): a power failure may lose accepted events")
	found.add(engine.Valid && engine.String != "InnoDB", "ALTER TABLE … ENGINE = InnoDB",
		"table %s has the engine %s: without a rollback, an event that was refused counts as applied", s.table, engine.String)
	// The catalog does not show rights that come by a role. Preparing a statement tries
	// them, and runs nothing.
	probes := []struct{ query, problem string }{{s.record, "table " + s.table + " cannot be written"}, {fmt.Sprintf(applyMySQL, s.function), "function " + s.function + " cannot be called"}}
	if s.recordOnly {
		probes = probes[:1]
	}
	for _, p := range probes {
		statement, err := db.PrepareContext(ctx, p.query)
		if err == nil {
			_ = statement.Close()
			continue
		}
		if _, answered := errors.AsType[*mysql.MySQLError](err); !answered {
			return nil, err
		}
		err = s.classify(err)
		found.add(true, relay.HintOf(err), "%s: %v", p.problem, err)
	}
	return found, nil
}

// notConnected marks the failure of a dial or a login: no event was sent.
type notConnected struct{ error }

func (e *notConnected) Unwrap() error { return e.error }

// classify sorts by number and SQLSTATE. What the server said to a request is left
// out: a function may signal any number with any text, and quote the event.
func (*mysqlServer) classify(err error) error {
	my, answered := errors.AsType[*mysql.MySQLError](err)
	_, unconnected := errors.AsType[*notConnected](err)
	switch {
	case unconnected && answered:
		return relay.Unavailable(relay.Hint(err, "check user, password and database in the broker's URL, from which hosts the user may come, and max_connections"))
	case unconnected:
		return relay.Unavailable(relay.Hint(err, cmp.Or(relay.HintOf(err), "check that the server runs, and host, port and ssl-mode in the broker's URL")))
	case exceedsPacket(err):
		return errclass.TooLarge(relay.Permanent(relay.Hint(errors.New("larger than the server takes"), "raise its max_allowed_packet, or make the event smaller")))
	case !answered:
		return err // the connection broke: it may have committed or not
	}
	code := fmt.Sprintf("error %d, SQLSTATE %s", my.Number, my.SQLState[:])
	if refusesEvent(my) {
		return relay.Rejected(relay.Hint(fmt.Errorf("refused (%s)", code), "to see its message, call the function with this event in a transaction that you roll back"))
	}
	if what, hint := troubleOf(my); what != "" {
		return relay.Unavailable(relay.Hint(fmt.Errorf("%s (%s)", what, code), hint))
	}
	err = fmt.Errorf("not completed by the server (%s)", code)
	if string(my.SQLState[:]) == "HY000" && !contended(my) { // many errors about data have no class either
		return relay.Ambiguous(err)
	}
	return err
}

// contended tells the failures that other sessions or the storage can cause for some rows only.
func contended(my *mysql.MySQLError) bool {
	kind := mysqlserver.Kind(my)
	return kind.Busy() || kind.In(sqlcode.Timeout, sqlcode.StorageFailure)
}

// exceedsPacket: the driver says ErrSkip where the values make a request too large.
// The values are part of the request's text, so it is the escaped event that must fit max_allowed_packet.
func exceedsPacket(err error) bool {
	return errors.Is(err, driver.ErrSkip) || errors.Is(err, mysql.ErrPktTooLarge)
}

// needsNewSession tells the failures whose cure an open connection may never see: a
// failover, a right on the database, a higher max_allowed_packet.
func needsNewSession(err error) bool {
	my, ok := errors.AsType[*mysql.MySQLError](err)
	if !ok {
		return exceedsPacket(err)
	}
	what, _ := troubleOf(my)
	return what != ""
}

// refusesEvent tells the failures that come from what an event holds. They are listed,
// since most troubles of the server have the one SQLSTATE HY000.
func refusesEvent(my *mysql.MySQLError) bool {
	switch mysqlserver.Kind(my) {
	case sqlcode.SeveralRows, sqlcode.NoDefault, sqlcode.BadValue, sqlcode.CheckFailed:
		return true
	case sqlcode.BadFunction: // some have the SQLSTATE of bad data
		return false
	}
	switch string(my.SQLState[:2]) {
	case "01", "02", "20", "21", "22", "23", "44", "45": // cut, no row, no CASE, cardinality, data, constraints, SIGNAL
		return true
	}
	return false
}

// troubleOf tells the failures that would meet any event, and what to do.
func troubleOf(my *mysql.MySQLError) (what, hint string) {
	const broken, mend = "the function cannot work", "correct the function that the option apply names: it takes six parameters, returns a value and does not end the transaction"
	switch mysqlserver.Kind(my) {
	case sqlcode.NoTable, sqlcode.NoFunction:
		return "a table or function is missing", `make the inbox with "postrider migrate up" in that database, and the function that the option apply names`
	case sqlcode.Denied:
		return "a right is missing, or what it is for", "grant the broker's user INSERT on the inbox and EXECUTE on the function that the option apply names"
	case sqlcode.ReadOnly:
		return "the server is read-only", sqlcode.ReadOnlyHint
	case sqlcode.DiskFull, sqlcode.NoResources, sqlcode.LimitReached:
		return "the server is short of resources", "look at its disk, its memory and the limits of the broker's user"
	case sqlcode.BadFunction:
		return broken, mend
	}
	switch string(my.SQLState[:2]) {
	case classCode:
		return broken, mend
	case "08", "57": // the connection, an operator
		return "no events are taken now", "the server is shutting down or in trouble, or the function asks to wait"
	}
	return "", ""
}
