package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/relay"
)

// Some dumps, such as Rails' schema.rb, have only bare tables. They lack the view, the functions and
// the triggers, and can lose a column's type or default. No migration repairs that, so empty tables
// are dropped and created again. A table that has a row is never dropped.

// areBare recognizes such a dump by the view and the schema version, which the first migration
// creates. No relay runs without that version, so tables in service are never taken for bare ones.
func areBare(ctx context.Context, m *Migrator, f schema.Catalog) (bool, error) {
	if !f.Has("hold") || f.Has("health") { // without the later table, the first migration was only interrupted
		return false, nil
	}
	_, lacksVersion, err := m.missingSeeds(ctx, f)
	return lacksVersion, err
}

// dropBareTables drops the outbox's tables if they are bare. It keeps an inbox that is in use.
func dropBareTables(ctx context.Context, m *Migrator) error {
	f, err := m.look(ctx)
	if err != nil {
		return err
	}
	if bare, err := areBare(ctx, m, f); err != nil || !bare {
		return err
	}
	existing := func(tokens string) []string {
		return slices.DeleteFunc(strings.Fields(tokens), func(token string) bool { return !f.Has(token) })
	}
	doomed, inbox := existing(schema.OutboxTables), []string(nil)
	if f.HasOurInbox() {
		inbox = existing(schema.InboxTables)
	}
	all := qualified(m, slices.Concat(doomed, inbox))
	if m.kind.checkVisible != nil {
		if err := m.kind.checkVisible(ctx, m.db, all...); err != nil {
			return err
		}
	}
	return m.transact(ctx, func(s schema.Session) error {
		if m.kind.lockTables != nil {
			if err := s.Exec(ctx, m.kind.lockTables(all)); err != nil {
				return err
			}
			defer s.Exec(ctx, m.kind.unlockEvents) //nolint:errcheck // the lock also ends with the session
		}
		used, err := firstUsed(ctx, m, s, doomed)
		if err != nil {
			return err
		}
		if used != "" {
			return relay.Hint(fmt.Errorf("the tables come from an incomplete schema dump, such as Rails' schema.rb, and must be replaced, but table %s has rows; nothing was changed", m.bare(used)),
				"save the rows that you need, empty that table, and run the command again")
		}
		if used, err = firstUsed(ctx, m, s, inbox); err != nil {
			return err
		}
		if used == "" {
			doomed = append(doomed, inbox...)
		}
		return s.Exec(ctx, dropScript(m, qualified(m, doomed)))
	})
}

// firstUsed returns the first of the tables that has a row, or "".
func firstUsed(ctx context.Context, m *Migrator, s schema.Session, tokens []string) (string, error) {
	for i, table := range qualified(m, tokens) {
		if rows, err := s.Query(ctx, "SELECT 1 FROM "+table+" LIMIT 1"); err != nil || len(rows) > 0 {
			return tokens[i], err
		}
	}
	return "", nil
}

// dropScript drops all tables or none: in the caller's transaction, or else with one statement.
func dropScript(m *Migrator, tables []string) string {
	if m.sql.TransactionalDDL {
		return "DROP TABLE " + strings.Join(tables, ";\nDROP TABLE ")
	}
	return "DROP TABLE " + strings.Join(tables, ", ")
}

func qualified(m *Migrator, tokens []string) (tables []string) {
	for _, token := range tokens {
		tables = append(tables, m.names.Expand(m.dialect, "{{"+token+"}}"))
	}
	return tables
}
