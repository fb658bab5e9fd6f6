package plugins

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/consume/sqlconsume"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins/pgconnector"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/postgres/pgcatalog"
	"github.com/postrider/postrider/internal/db/postgres/pgserver"
	"github.com/postrider/postrider/internal/db/postgres/pgtext"
	"github.com/postrider/postrider/internal/db/postgres/schemachoice"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/db/switchover"
	"github.com/postrider/postrider/internal/text/input"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/adopted"
	"github.com/postrider/postrider/store/postgres"
)

// Postgres is the driver of PostgreSQL.
var Postgres = SQLDriver{dialect: outbox.Postgres, Open: openPostgres, pool: poolPostgres, ownStore: newPostgres, publication: postgresPublication}

var postgresDatabase = Postgres.complete(Database{
	Name:       "PostgreSQL",
	Schemes:    []string{"postgres", "postgresql"},
	CheckURL:   checkUnsigned(checkPostgres),
	Hint:       postgresHint,
	Grants:     postgresGrants,
	Attachment: postgresAttachment,
	NewBroker:  newSQLInbox,
	Features:   []config.Feature{config.AdoptedTables, config.AWSIAM, config.CapturedTables, config.DirectURL, config.Doorbell, config.SchemaPatterns, config.Tail, config.ConnectionLimit, config.Truncation},

	connections: postgresConnections,
})

const patternsNeedPostgres = "a pattern and a hub are for PostgreSQL alone (name each as a database of its own)"

func newPostgres(d config.Database, s StoreOptions) (relay.Store, error) {
	cfg := postgres.Config{
		URLFunc:        s.signed(d.Connect),
		Names:          NamesOf(d),
		Retention:      time.Duration(d.Retention),
		History:        postgres.History(d.History),
		DeadRetention:  time.Duration(d.DeadRetention),
		Doorbell:       postgres.Doorbell(d.Doorbell),
		PublishTimeout: s.PublishTimeout,
	}
	cfg.MaxConnections = ownLimit(d)
	cfg.AcceptUntestedServer = d.AcceptUntestedServer
	cfg.TruncateWithReplicas = d.TruncateWithReplicas
	if d.Retention == 0 {
		cfg.Retention = postgres.NoRetention
	}
	if d.Columns != nil { // three more connections read the existing table, which rings no bell
		cfg.MaxConns, cfg.Doorbell = 2, postgres.DoorbellOff
	}
	if d.DirectURL != "" || d.DirectURLFile != "" {
		cfg.DirectURLFunc = s.signed(d.ConnectDirect)
	}
	if d.IsPattern() {
		return postgres.NewSchemas(postgres.SchemasConfig{Config: cfg, Hub: d.Hub})
	}
	store, err := postgres.New(cfg)
	if err != nil {
		return nil, err
	}
	choice := schemachoice.Choice{Schema: cmp.Or(d.Schema, schemachoice.Default), Source: d.SchemaSource(), Delivers: s.Delivers}
	if d.Columns == nil && len(d.Capture) == 0 { // otherwise the events do not come from the library's writers
		choice.Application = s.Application
	}
	schemachoice.Explain(store, choice)
	return store, nil
}

// checkPostgres does not pass on pgx's own text, which quotes the URL.
func checkPostgres(text string) error {
	if err := input.CheckPostgresFiles(text); err != nil {
		return err
	}
	if _, err := pgx.ParseConfig(text); err != nil {
		if file, ok := errors.AsType[*fs.PathError](err); ok {
			return fmt.Errorf("a file that the URL names cannot be read: %w", file)
		}
		if cause := pgtext.ParseCause(err); !errors.Is(cause, pgtext.ErrMalformed) {
			return cause
		}
		return errors.New("not a PostgreSQL URL (write postgres://USER:PASSWORD@HOST:PORT/DATABASE)")
	}
	return nil
}

// openPostgres connects without prepared statements, so that it works behind a
// pooler in transaction mode.
func openPostgres(text string, _ bool) (*sql.DB, error) {
	return poolPostgres(func() (string, error) { return text, nil }, 0, true)
}

func poolPostgres(read func() (string, error), limit time.Duration, follow bool) (*sql.DB, error) {
	text, err := read()
	if err != nil {
		return nil, err
	}
	cfg, err := unsignedPostgresConfig(text)
	if err != nil {
		return nil, err
	}
	settings := postgresLogin(read)
	var tracker *switchover.Tracker
	if follow {
		tracker = switchover.Unattended(pgserver.Dialer(settings))
	}
	return pgconnector.Open(*cfg, limit, stdlib.OptionBeforeConnect(pgserver.BeforeConnect(tracker, settings))), nil
}

func postgresConfig(text string) (*pgx.ConnConfig, error) {
	if err := input.CheckPostgresFiles(text); err != nil {
		return nil, err
	}
	cfg, err := pgx.ParseConfig(text)
	if err != nil {
		return nil, checkPostgres(text)
	}
	pgserver.VerifyIfAsked(cfg)
	cfg.DefaultQueryExecMode = pgx.QueryExecModeExec
	pgtext.SpeakUTF8(&cfg.Config)
	if cfg.RuntimeParams["application_name"] == "" {
		cfg.RuntimeParams["application_name"] = "postrider"
	}
	cfg.ConnectTimeout = ConnectTimeout
	return cfg, nil
}

// tryReplication sends a command that only a walsender knows, since a pooler may accept
// the connection as an ordinary one.
func tryReplication(ctx context.Context, d config.Database, s StoreOptions) error {
	read := d.Connect
	if d.DirectURL != "" || d.DirectURLFile != "" {
		read = d.ConnectDirect
	}
	cfg, err := postgresLogin(func() (string, error) { return s.ReadURL(read) })(ctx)
	if err != nil {
		return err
	}
	cfg.RuntimeParams["replication"] = "database"
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return err
	}
	defer conn.Close(ctx) //nolint:errcheck // it only read
	return conn.Exec(ctx, "IDENTIFY_SYSTEM").Close()
}

// postgresHint says what to do about an error of a PostgreSQL server, or "".
func postgresHint(text string, err error) string {
	if hint := awsIAMHint(text, err); hint != "" {
		return hint
	}
	switch kind := sqlcode.Postgres(err); kind {
	case sqlcode.None:
	case sqlcode.LoginRefused:
		return "check the user and the password in the URL, and the server's pg_hba.conf" + percentHint
	case sqlcode.Denied:
		return `grant the rights: "postrider grants" prints them; "migrate", "verify" and "bench" need a role that may create tables`
	default:
		return sqlHints[kind]
	}
	if strings.Contains(err.Error(), "received unexpected message") {
		return "the server does not answer as PostgreSQL does: check the port, or write mysql:// for MySQL and MariaDB"
	}
	if pgtext.RefusedTLS(err) {
		return "the URL demands TLS and the server offers none: turn on TLS in the server, or lower sslmode"
	}
	if _, ok := errors.AsType[net.Error](err); ok {
		return "check that the server runs and that host and port are right"
	}
	return ""
}

// sqlHints are the same for PostgreSQL and MySQL.
var sqlHints = map[sqlcode.Kind]string{
	sqlcode.NoDatabase:       "create the database, or correct its name in the URL",
	sqlcode.NoTable:          `run "postrider migrate up", or name the tables with --schema, --table and --prefix`,
	sqlcode.NoSchema:         "create the schema, or name another with --schema",
	sqlcode.ReadOnly:         sqlcode.ReadOnlyHint,
	sqlcode.DiskFull:         "leave the relays running, because they may still deliver over their open connections; " + sqlcode.NoSpaceHint,
	sqlcode.NoConnectionLeft: "the server has no connection left",
}

// percentHint follows a refused login. A % before two hexadecimal digits is decoded, so it is
// the one character of a password that can be misread without an error.
const percentHint = "; percent-encode a % in the password as %25"

// postgresPublication returns nil for a schema whose hub has the publication.
func postgresPublication(d config.Database) *outbox.Publication {
	names := NamesOf(d).WithDefaults(outbox.Postgres)
	switch {
	case d.Columns != nil:
		return new(names.Publication(d.Table))
	case d.Hub == "":
		return new(names.Publication(""))
	case d.Hub == d.Schema || d.IsPattern(): // the hub's change markers cover all its schemas
		names.Schema = d.Hub
		return new(postgres.HubPublication(names))
	}
	return nil
}

func postgresAttachment(d config.Database, hub string) (string, error) {
	names := NamesOf(d).WithDefaults(outbox.Postgres)
	if err := errors.Join(names.Validate(outbox.Postgres), outbox.Names{Schema: hub}.Validate(outbox.Postgres)); err != nil {
		return "", err
	}
	return postgres.AttachSQL(names, hub), nil
}

// postgresGrants includes the publication of an adopted table, whose owner may differ from
// that of Postrider's tables.
func postgresGrants(d config.Database, roles Roles, tail bool) ([]string, error) {
	ofOutbox := postgres.Roles{Writer: roles.Writer, Relay: roles.Relay, Monitor: roles.Monitor}
	statements := postgres.Grants(NamesOf(d), ofOutbox)
	if d.IsHub() {
		statements = append(statements, postgres.HubGrants(NamesOf(d), ofOutbox)...)
	}
	if roles.Handler != "" {
		names, role := NamesOf(d).WithDefaults(outbox.Postgres), sqldialect.Postgres.Quote(roles.Handler)
		statements = append(statements, sqlconsume.HandlerGrants(outbox.Postgres, names, role, sqlconsume.OptionalPostgresGrant)...)
	}
	if roles.Relay == "" {
		return statements, nil
	}
	statements = append(statements, consumerGrants(outbox.Postgres, d, roles, sqldialect.Postgres.Quote(roles.Relay))...)
	if d.Columns != nil {
		grant, mapping, err := adoptedGrant(outbox.Postgres, d, roles.Relay)
		if err != nil {
			return nil, err
		}
		if column := cmp.Or(mapping.OrderBy, mapping.ID); (d.Floors || mapping.Sent.As == adopted.SentCursor) && column != "" {
			quote, schema := sqldialect.Postgres.Quote, NamesOf(d).WithDefaults(outbox.Postgres).Schema
			statements = append(statements, pgcatalog.GrantSequence(quote(schema)+"."+quote(d.Table), column, quote(roles.Relay)))
		}
		statements = append(statements, grant)
	}
	publication := Postgres.publicationOf(d, tail)
	if publication == nil {
		return statements, nil
	}
	if d.Columns != nil {
		statements = append(statements, publication.CreateSQL())
	}
	return append(statements, "-- As an administrator. On Amazon RDS and Aurora, grant the role rds_replication instead.\n"+postgres.TailGrant(roles.Relay)), nil
}
