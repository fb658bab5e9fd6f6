// Package capture installs, checks and removes the triggers that copy the new rows of an
// application's tables into the outbox.
//
// An error in a trigger fails the application's insert. So a trigger only copies columns, as
// texts that do not depend on the writer's session, and replaces what the outbox would refuse:
//
//	an id that is no UUID                     a new UUID
//	a topic that is NULL, empty or too long   InvalidTopic
//	a key that is too long                    its SHA-256, which keeps the key's order
//
// A column that is listed as a header keeps its whole value. NULL gives no header.
//
// Nor may a migration of the table fail an insert. unmapped.go explains what becomes of a row
// that the trigger's mapping no longer fits.
package capture

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/db/sql/usertable"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

const (
	// SourceHeader is the header with the table that an event was captured from.
	SourceHeader = "captured-from"
	// InvalidTopic is the topic of a row whose own the outbox cannot hold.
	InvalidTopic = "postrider.invalid"
)

// Database is a database with an outbox, and with tables to capture.
type Database struct {
	// AsLogin lets a trigger run as the login that installs it.
	AsLogin bool

	db      *sql.DB
	dialect outbox.Dialect
	sql     *sqldialect.Dialect
	names   outbox.Names
	kind    kind
	// columns has the result of [Database.withColumns].
	columns map[TableName]map[string]*Column
}

// kind is the SQL of one kind of database.
type kind struct {
	// The queries, whose columns are those that their only callers scan.
	defaultSchema, tables, triggers, newest, caughtUp string
	// mayHaveReader is the query for the field of that name in [Log].
	mayHaveReader string
	// seesTriggers is the query for whether the user can see a table's triggers, if not all users can.
	seesTriggers string
	// children is the query of eachChild, if tables can inherit.
	children string
	// position is the query for the end of the log, if caughtUp needs it.
	position string
	// lacksUnicode is the query for whether some texts have no form in UTF-8, and would fail a trigger's insert.
	lacksUnicode string
	// finishColumn fills in what depends on the database's spelling, such as the default.
	finishColumn func(c *Column, read usertable.Column)
	// body returns the trigger's code as the catalog shows it. into is its name for the outbox.
	body func(outbox TableName, into string, r row) string
	// writesTo reports whether a trigger's code writes to an outbox. home is the schema of that code.
	writesTo func(body, home string, outbox TableName) bool
	// unmapped is the query of [Database.Unmapped], and remedy the hint for its findings.
	unmapped, remedy string
	// misses is the query of [Database.Misses], if a trigger can fail to copy a row.
	misses string
	// exists is the query for whether the user sees a table.
	exists string
	// complete returns the statements that turn a table's unmapped rows into events.
	complete func(outbox TableName, r row) []string
	// inherit returns the statements that give a table the unmapped rows that its trigger wrote under a
	// former name, unless another table now has that name. It is nil if such rows know their table.
	inherit func(outbox TableName, old trigger, r row, all map[TableName]row) []string
	// printed returns a statement in the form that the database's client reads.
	printed func(statement string) string
	// copyRows returns the statement of [Database.CopyRows].
	copyRows func(into, from string, r row, generation, where, order string) string
	// change returns the statements of a step. abort ends the locks after one has failed.
	change func(outbox TableName, s step) []string
	abort  string
	// account reads a definer, and installer the current user. definerNeeds is the hint if neither can run a trigger.
	account      func(ctx context.Context, db *sql.DB, outbox TableName, name string) (account, error)
	installer    func(ctx context.Context, db *sql.DB, outbox TableName) (installer, error)
	definerNeeds string
	// polls reports whether a statement asks for locks without waiting, so that its caller has to repeat it.
	polls func(statement string) bool
	// localNames says that a trigger finds unqualified names in its table's schema. A copy of
	// that schema then writes to its own outbox.
	localNames bool
	// privileges is the hint for a refused change. visibility says who cannot see tables and triggers, if anybody.
	privileges, visibility string
}

var kinds = map[outbox.Dialect]kind{outbox.Postgres: postgresKind, outbox.MySQL: mysqlKind}

// New returns the capture of the outbox with these names.
func New(db *sql.DB, dialect outbox.Dialect, names outbox.Names) (*Database, error) {
	k, err := sqldialect.Pick(kinds, dialect)
	if err != nil {
		return nil, err
	}
	return &Database{db: db, dialect: dialect, sql: sqldialect.For(dialect), names: names.WithDefaults(dialect), kind: k}, nil
}

// trigger is an installed or a wanted trigger.
type trigger struct {
	table      TableName
	name, body string
	enabled    bool
	// definer is the account that it runs as. It is empty for a new trigger that runs as its creator.
	definer string
	// shared says of a trigger to drop that its name stays in use, as after a table was copied with its trigger.
	shared bool
}

// fits reports whether an installed trigger does the work of a wanted one, under whatever name.
func (t trigger) fits(wanted trigger) bool {
	return t.table == wanted.table && t.body == wanted.body && t.enabled
}

// row names the columns that make an event. Those that the configuration omits are nil.
type row struct {
	id, topic, key, eventType, payload *Column
	headers                            []*Column
	table                              TableName
	source, fixedTopic                 string
}

// texts lists, once each, the columns that an event has as texts.
func (r row) texts() (columns []*Column) {
	for _, c := range append([]*Column{r.id, r.topic, r.key, r.eventType}, r.headers...) {
		if c != nil && !slices.Contains(columns, c) {
			columns = append(columns, c)
		}
	}
	return columns
}

// ordering lists the columns of the topic and the key, which decide what an event waits for.
func (r row) ordering() []*Column {
	return slices.DeleteFunc([]*Column{r.topic, r.key}, func(c *Column) bool { return c == nil })
}

// columns lists each column once, the payload first.
func (r row) columns() []*Column {
	return append([]*Column{r.payload}, slices.DeleteFunc(r.texts(), func(c *Column) bool { return c == r.payload })...)
}

const textContent, binaryContent = "'application/json'", "'application/octet-stream'"

// reader has the expressions that read a row's values from where they are kept.
type reader struct {
	text                 func(*Column) string
	payload, contentType string
}

// installed returns the triggers whose code writes to this outbox.
func (d *Database) installed(ctx context.Context, schema string) ([]trigger, error) {
	var own []trigger
	var t trigger
	var home string
	err := sqldialect.ForEachRow(ctx, d.db, d.kind.triggers, nil, []any{&t.table.Schema, &t.table.Name, &t.name, &t.body, &t.enabled, &home, &t.definer}, func() {
		if d.kind.writesTo(t.body, home, TableName{schema, d.names.Table}) {
			own = append(own, t)
		}
	})
	return own, err
}

// outboxFrom returns the name by which a table's trigger refers to the outbox in a schema.
func (d *Database) outboxFrom(table TableName, schema string) string {
	if d.kind.localNames && table.Schema == schema {
		return d.sql.Quote(d.names.Table)
	}
	return TableName{schema, d.names.Table}.quoted(d.sql)
}

func tableOf(c config.Capture, defaultSchema string) TableName {
	if schema, name, qualified := strings.Cut(c.Table, "."); qualified {
		return TableName{schema, name}
	}
	return TableName{defaultSchema, c.Table}
}

// ColumnsOf returns the columns of a captured table.
func (d *Database) ColumnsOf(ctx context.Context, c config.Capture) (map[string]*Column, error) {
	schema, err := d.Schema(ctx)
	if err != nil {
		return nil, err
	}
	return d.Columns(ctx, tableOf(c, schema))
}

// rowOf finds the columns that the configuration names.
func (d *Database) rowOf(ctx context.Context, schema string, c config.Capture) (row, error) {
	name := tableOf(c, schema)
	if name == (TableName{schema, d.names.Table}) {
		return row{}, relay.Hint(fmt.Errorf("table %s has the name of the outbox", name), "set prefix: postrider for the database")
	}
	columns, err := d.Columns(ctx, name)
	if err != nil {
		return row{}, err
	}
	find := func(column string) *Column {
		if column != "" && columns[column] == nil {
			err = mismatch{fmt.Errorf("table %s has no column %q", name, column)}
		}
		return columns[column]
	}
	r := row{id: find(c.ID), key: find(c.Key), eventType: find(c.Type), payload: find(c.Payload), table: name, source: c.Table}
	if topic, fixed := strings.CutPrefix(c.Topic, "="); fixed {
		r.fixedTopic = topic
	} else {
		r.topic = find(topic)
	}
	for _, header := range c.Headers {
		r.headers = append(r.headers, find(header))
	}
	return r, err
}

// wanted returns the trigger that copies a row into the outbox in a schema.
func (d *Database) wanted(schema string, r row) trigger {
	body := d.kind.body(TableName{schema, d.names.Table}, d.outboxFrom(r.table, schema), r)
	return trigger{table: r.table, body: body, enabled: true}
}

// triggerName differs for each version and each definer, whose function the next one may not replace.
func triggerName(body, definer string) string {
	return fmt.Sprintf("postrider_capture_%08x", crc32.ChecksumIEEE([]byte(body+definer)))
}

// difference is what separates the installed triggers from the wanted ones.
type difference struct {
	schema                         string
	wanted, kept, surplus, missing []trigger
	rows                           map[TableName]row
	// uses counts the installed triggers by name.
	uses map[string]int
}

func (d *Database) compare(ctx context.Context, tables []config.Capture) (diff difference, err error) {
	if diff.schema, err = d.Schema(ctx); err != nil {
		return diff, err
	}
	if diff.surplus, err = d.installed(ctx, diff.schema); err != nil {
		return diff, err
	}
	diff.uses = map[string]int{}
	for _, t := range diff.surplus {
		diff.uses[t.name]++
	}
	diff.rows, d = map[TableName]row{}, d.withColumns(ctx, diff.schema, tables)
	for _, c := range tables {
		r, err := d.rowOf(ctx, diff.schema, c)
		if err != nil {
			return diff, err
		}
		t := d.wanted(diff.schema, r)
		diff.rows[t.table] = r
		if slices.ContainsFunc(diff.wanted, t.sameTable) {
			return diff, fmt.Errorf("table %s is listed twice under capture", t.table)
		}
		diff.wanted = append(diff.wanted, t)
		if i := slices.IndexFunc(diff.surplus, func(own trigger) bool { return own.fits(t) }); i >= 0 {
			diff.kept = append(diff.kept, diff.surplus[i])
			diff.surplus = slices.Delete(diff.surplus, i, i+1)
		} else {
			diff.missing = append(diff.missing, t)
		}
	}
	return diff, nil
}

func (t trigger) sameTable(other trigger) bool { return t.table == other.table }

// Printed returns a statement of [Database.Installation] as a part of a script for the database's client.
func (d *Database) Printed(statement string) string { return d.kind.printed(statement) }

// CheckOutbox returns an error unless this user can insert into the outbox.
func (d *Database) CheckOutbox(ctx context.Context) error {
	_, err := d.db.ExecContext(ctx, d.names.Expand(d.dialect, "INSERT INTO {{outbox}} (topic, content_type) SELECT '', '' FROM {{version}} WHERE 1 = 0"))
	if err != nil {
		return relay.Hint(fmt.Errorf("a trigger could not write to the outbox: %w", err), `run "postrider migrate up" first, as the same user`)
	}
	return nil
}

// Captured lists the tables whose triggers write to the outbox.
func (d *Database) Captured(ctx context.Context) (tables []TableName, _ error) {
	diff, err := d.compare(ctx, nil)
	for _, t := range diff.surplus {
		tables = append(tables, t.table)
	}
	return tables, err
}

const (
	install = `run "postrider capture install"`
	correct = "correct the setting capture, and " + install
)

// Losses reports the tables that have no active trigger. If a table's triggers may be hidden from
// this user, it returns an error beside the findings for the other tables.
func (d *Database) Losses(ctx context.Context, tables []config.Capture) (found []relay.Finding, hidden error) {
	schema, err := d.Schema(ctx)
	if err != nil {
		return nil, err
	}
	installed, err := d.installed(ctx, schema)
	if err != nil {
		return nil, err
	}
	for _, c := range tables {
		table, visible := tableOf(c, schema), true
		if slices.ContainsFunc(installed, func(t trigger) bool { return t.table == table && t.enabled }) {
			continue
		}
		if d.kind.seesTriggers != "" {
			if err := d.db.QueryRowContext(ctx, d.kind.seesTriggers, table.Schema, table.String()).Scan(&visible); err != nil {
				return found, err
			}
		}
		if visible {
			found = append(found, relay.Finding{Problem: fmt.Sprintf("table %s has no active trigger, so its new rows are not sent", table), Hint: install})
		} else {
			hidden = relay.Hint(unseen{fmt.Errorf("the trigger of table %s is missing, or is hidden because this user lacks the privilege TRIGGER on the table", table)},
				"run doctor as a user with that privilege, above all before you drop a user: the application's inserts fail without the one that the trigger runs as")
		}
	}
	return found, hidden
}

// Check compares the installed triggers with the configuration.
func (d *Database) Check(ctx context.Context, tables []config.Capture) (found doctor.Findings, _ error) {
	add := func(problem, hint string) {
		found = append(found, doctor.Finding{Severity: doctor.Action, Problem: problem, Hint: hint})
	}
	losses, err := d.Losses(ctx, tables)
	for _, loss := range losses {
		add(loss.Problem, loss.Hint)
	}
	if err != nil {
		return found, err
	}
	unmapped, err := d.Unmapped(ctx)
	if err != nil {
		return found, err
	}
	for _, u := range unmapped {
		add(u.Problem, u.Hint)
	}
	diff, err := d.compare(ctx, tables)
	if _, wrong := errors.AsType[mismatch](err); wrong {
		add(err.Error(), correct)
		return found, nil
	} else if err != nil {
		return found, err
	}
	for _, t := range diff.missing {
		if i := slices.IndexFunc(diff.surplus, t.sameTable); i >= 0 && diff.surplus[i].enabled {
			add(outdated(t.table), install)
		}
	}
	for _, t := range diff.surplus {
		if !slices.ContainsFunc(diff.missing, t.sameTable) {
			hint := install // it drops a second trigger of a listed table
			if _, listed := diff.rows[t.table]; !listed {
				hint = advice.UnlistedTriggers(diff.unlisted())
			}
			add(fmt.Sprintf("table %s has a trigger that the configuration does not list", t.table), hint)
		}
	}
	return found, nil
}

// mismatch is an error that says that a table is not as the configuration describes it.
type mismatch struct{ error }

// unseen is an error that says that the catalog may hide something from this user.
type unseen struct{ error }

// lacksPrivilege tells an error that a grant would end from one that left a check unfinished.
func (d *Database) lacksPrivilege(err error) bool {
	_, hidden := errors.AsType[unseen](err)
	return hidden || d.sql.IsDenied(err)
}
