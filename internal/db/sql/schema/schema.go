// Package schema applies the migrations of the outbox module for programs that embed
// Postrider.
//
// It uses the same record table and the same lock as "postrider migrate up", so either can
// continue where the other stopped, and both can run at the same time. The command uses goose,
// which must not become a dependency of applications. This package needs no SQL parser,
// because every store's connection accepts a whole script.
package schema

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// LockWait is how long a run waits for another run on the same tables.
const LockWait = time.Minute

// InboxVersion is the migration that creates the inbox. The outboxes of one schema share it.
const InboxVersion = 2

// OrdersCommits reports whether an outbox in PostgreSQL gets the trigger that keeps the order of
// commits. A consumer's does not, because its order is the broker's.
func OrdersCommits(names outbox.Names) bool { return !strings.HasPrefix(names.Prefix, "consume_") }

// Session is a database connection that holds the migration lock.
type Session interface {
	// Exec runs a script of one or more statements.
	Exec(ctx context.Context, script string) error
	// Query returns all rows of a query as text.
	Query(ctx context.Context, query string, args ...any) ([][]string, error)
}

// Locked runs step while no other run migrates the same tables. If the database has
// transactional DDL, step runs in one transaction.
type Locked func(step func(Session) error) error

// LockKey identifies the migration lock. It must not change: every release has to take the
// same lock.
func LockKey(names outbox.Names) int64 {
	sum := sha256.Sum256([]byte("postrider migrate\x00" + names.Schema + "\x00" + names.Prefix))
	return int64(binary.BigEndian.Uint64(sum[:8]) >> 1)
}

// ErrLocked means that another run held the lock for all of LockWait. Try again later.
var ErrLocked = fmt.Errorf("another run has been migrating these tables for more than %s", LockWait)

type migration struct {
	version int
	name    string
	up      string
}

// Up applies the migrations that are not recorded yet, one in each call of locked. The names
// must have their defaults filled in.
func Up(ctx context.Context, dialect outbox.Dialect, names outbox.Names, o outbox.MigrationOptions, locked Locked) error {
	d, err := sqldialect.Lookup(dialect)
	if err != nil {
		return err
	}
	all, err := load(dialect, names, o)
	if err != nil {
		return err
	}
	for done := false; !done; {
		err := locked(func(s Session) (err error) {
			done, err = next(ctx, s, d, names, all)
			return err
		})
		if err != nil {
			return fmt.Errorf("migrate: %w", err)
		}
	}
	return nil
}

func load(d outbox.Dialect, names outbox.Names, o outbox.MigrationOptions) ([]migration, error) {
	dir, err := outbox.Migrations(d, names, o)
	if err != nil {
		return nil, err
	}
	files, err := fs.Glob(dir, "*.sql")
	if err != nil {
		return nil, err
	}
	all := make([]migration, len(files))
	for i, file := range files {
		text, err := fs.ReadFile(dir, file)
		if err != nil {
			return nil, err
		}
		number, _, _ := strings.Cut(file, "_")
		version, err := strconv.Atoi(number)
		if err != nil {
			return nil, fmt.Errorf("migration %s: %w", file, err)
		}
		up, _, found := strings.Cut(string(text), "\n-- +goose Down\n")
		if !found {
			return nil, fmt.Errorf("migration %s: no Down marker", file)
		}
		all[i] = migration{version, file, strings.TrimSpace(up)}
	}
	return all, nil
}

// next applies the first missing migration. It reports done if none was missing.
func next(ctx context.Context, s Session, d *sqldialect.Dialect, names outbox.Names, all []migration) (done bool, err error) {
	c, err := ReadCatalog(ctx, s, d, names)
	if err != nil {
		return false, fmt.Errorf("list the tables: %w", err)
	}
	applied, err := c.recorded(ctx, s)
	if err != nil {
		return false, err
	}
	if err := c.refuseForeign(applied); err != nil {
		return false, errclass.Misconfigured(err)
	}
	for _, m := range all {
		if applied[strconv.Itoa(m.version)] || m.version == InboxVersion && c.HasOurInbox() {
			continue
		}
		var scripts []string
		if !c.Has("outbox_schema") {
			scripts = append(scripts, names.Expand(d.Name, CreateRecord(d)))
		}
		if !applied["0"] { // goose records version 0 for the empty table
			scripts = append(scripts, names.Expand(d.Name, record(0)))
		}
		for _, script := range append(scripts, m.up, names.Expand(d.Name, record(m.version))) {
			if err := s.Exec(ctx, script); err != nil {
				return false, fmt.Errorf("migration %s: %w", m.name, err)
			}
		}
		return false, nil
	}
	return true, nil
}

// CreateRecord creates the table of applied migrations, unless a concurrent run has created it.
func CreateRecord(d *sqldialect.Dialect) string {
	return "CREATE TABLE IF NOT EXISTS {{outbox_schema}} (version bigint PRIMARY KEY, applied_at " + d.AppliedAt + ")"
}

func record(version int) string {
	return fmt.Sprintf("INSERT INTO {{outbox_schema}} (version) VALUES (%d)", version)
}

// Version is the version of the tables, as an expression over {{version}}. Until [Convert], that
// table can also have the row 1000, which stands for version 5 if it is alone.
const Version = `coalesce(max(CASE version WHEN 1000 THEN 5 ELSE version END), 0)`

// IsCopy is true of a copy for a branch.
const IsCopy = "topic LIKE '%\x1f@_%'"

// CheckVersion returns a [errclass.Misconfigured] error if a relay cannot run on tables of this version.
// The next migration only adds, so a relay can restart between it and the deploy that follows.
func CheckVersion(version int) error {
	if version == outbox.SchemaVersion || version == outbox.SchemaVersion+1 {
		return nil
	}
	hint := `run "postrider migrate up"`
	if version > outbox.SchemaVersion {
		hint = "use a newer release of postrider"
	}
	return errclass.Misconfigured(errclass.Hint(
		fmt.Errorf("tables of version %d: this release needs version %d", version, outbox.SchemaVersion), hint))
}

// SQL is a Session on a connection or a transaction of database/sql.
type SQL struct{ Conn sqldialect.Querier }

// Exec implements Session.
func (s SQL) Exec(ctx context.Context, script string) error {
	_, err := s.Conn.ExecContext(ctx, script)
	return err
}

// Query implements Session.
func (s SQL) Query(ctx context.Context, query string, args ...any) ([][]string, error) {
	rows, err := s.Conn.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close() //nolint:errcheck // Err reports a failure
	columns, err := rows.Columns()
	if err != nil {
		return nil, err
	}
	var all [][]string
	for rows.Next() {
		row, targets := make([]string, len(columns)), make([]any, len(columns))
		for i := range row {
			targets[i] = &row[i]
		}
		if err := rows.Scan(targets...); err != nil {
			return nil, err
		}
		all = append(all, row)
	}
	return all, rows.Err()
}
