package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/relay"
)

// Down removes the tables. It refuses while an event is undelivered or dead. An
// inbox that remembers something stays: the consumers of the schema's other
// outboxes share it, and without it they would apply events again.
func (m *Migrator) Down(ctx context.Context) (ran []string, err error) {
	err = m.exclusively(ctx, func() error {
		down := m.down
		if m.isHub() {
			down = m.downHub
		}
		if ran, err = down(ctx); err == nil && m.kind.afterDown != nil {
			err = m.kind.afterDown(m, ctx)
		}
		return err
	})
	return ran, err
}

func (m *Migrator) down(ctx context.Context) (ran []string, err error) {
	f, err := m.look(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := m.restoreRecord(ctx, f); err != nil {
		return nil, err
	}
	applied, err := f.Recorded(ctx, schema.SQL{Conn: m.db})
	switch {
	case err != nil:
		return nil, err
	case !applied[1] && f.Complete():
		return nil, relay.Hint(fmt.Errorf("the tables of prefix %q were made by another tool than postrider migrate", m.names.Prefix),
			"remove them with that tool")
	case !applied[1]:
		return nil, f.RefuseForeign(applied)
	}
	hasEventTables := f.Has("outbox") || f.Has("dead") // on MySQL, an interrupted run has dropped them
	if hasEventTables {
		if err := m.refuseLoss(ctx); err != nil {
			return nil, err
		}
	}
	if err := m.refuseRebuild(ctx, f); err != nil {
		return nil, err
	}
	steps, err := m.wayDown(ctx, f, applied)
	if err != nil {
		return nil, err
	}
	err = m.transact(ctx, func(s schema.Session) error {
		if hasEventTables {
			if err := m.closeOutbox(ctx, s); err != nil {
				return err
			}
		}
		for _, step := range steps {
			forget := m.names.Expand(m.dialect, fmt.Sprintf("DELETE FROM {{outbox_schema}} WHERE version = %d", step.Version))
			if err := s.Exec(ctx, step.Down+"\n"+forget); err != nil {
				return fmt.Errorf("migration %s: %w", step.Name, err)
			}
			ran = append(ran, step.Name)
		}
		return s.Exec(ctx, m.names.Expand(m.dialect, "DROP TABLE {{outbox_schema}}"))
	})
	return ran, err
}

// wayDown returns the applied migrations, newest first. That of an inbox that stays does nothing.
func (m *Migrator) wayDown(ctx context.Context, f schema.Catalog, applied map[int]bool) (steps []schema.Migration, err error) {
	all, err := schema.Load(m.dialect, m.names, m.options)
	if err != nil {
		return nil, err
	}
	if newest := slices.Max(slices.Collect(maps.Keys(applied))); newest > all[len(all)-1].Version {
		return nil, relay.Hint(fmt.Errorf("this release cannot undo migration %d", newest), "use a newer release of postrider")
	}
	for _, step := range slices.Backward(all) {
		if !applied[step.Version] {
			continue
		}
		if step.Version == schema.InboxVersion {
			if unused, err := m.inboxIsUnused(ctx, f); err != nil {
				return nil, err
			} else if !unused {
				step.Down = ""
			}
		}
		steps = append(steps, step)
	}
	return steps, nil
}

func (m *Migrator) inboxIsUnused(ctx context.Context, f schema.Catalog) (bool, error) {
	if !f.HasOurInbox() {
		return false, nil
	}
	for _, token := range []string{"inbox", "inbox_version", "inbox_dead"} {
		if rows, err := m.count(ctx, token); err != nil || rows > 0 {
			return false, err
		}
	}
	return true, nil
}

// closeOutbox locks the writers out and looks for events once more, because one may have been
// committed since the first look.
func (m *Migrator) closeOutbox(ctx context.Context, s schema.Session) error {
	if err := s.Exec(ctx, m.names.Expand(m.dialect, m.kind.lockEvents)); err != nil {
		return err
	}
	defer s.Exec(ctx, m.kind.unlockEvents) //nolint:errcheck // the lock also ends with the session
	events, err := s.Query(ctx, m.names.Expand(m.dialect, "SELECT 1 FROM {{outbox}} UNION ALL SELECT 1 FROM {{dead}} LIMIT 1"))
	if err != nil {
		return err
	}
	if len(events) > 0 {
		return errLoss("an event")
	}
	return s.Exec(ctx, m.names.Expand(m.dialect, m.kind.dropEvents))
}

func (m *Migrator) refuseLoss(ctx context.Context) error {
	pending, err := m.count(ctx, "outbox")
	if err != nil {
		return err
	}
	dead, err := m.count(ctx, "dead")
	if err != nil {
		return err
	}
	if pending+dead > 0 {
		return errLoss(fmt.Sprintf("%d undelivered and %d dead events", pending, dead))
	}
	return nil
}

// refuseRebuild precedes the check of migration 15, which on MySQL would come after the outbox was gone.
func (m *Migrator) refuseRebuild(ctx context.Context, f schema.Catalog) error {
	if !f.Has("outbox_rebuild") {
		return nil
	}
	if rebuilds, err := m.count(ctx, "outbox_rebuild"); err != nil || rebuilds == 0 {
		return err
	}
	return relay.Hint(errors.New("an unfinished rebuild would be lost with the tables; nothing was changed"), `finish it first; "postrider status" shows it`)
}

func errLoss(what string) error {
	return relay.Hint(fmt.Errorf("%s would be lost with the tables; nothing was changed", what),
		`deliver them ("postrider relay --once") or remove them from the tables first`)
}
