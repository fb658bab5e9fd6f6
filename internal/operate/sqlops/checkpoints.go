package sqlops

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate"
)

// A checkpoint is a row of the table of progress, with its text in the column writers. The column
// seen counts its changes, so that one statement can replace it without a lock being held.
const (
	selectCheckpoints = `SELECT source, writers FROM {{outbox_progress}} WHERE source LIKE '` + operate.CheckpointPrefix + `%' AND ordering = ''`
	selectCheckpoint  = `SELECT writers, seen FROM {{outbox_progress}} WHERE source = $1`
	insertCheckpoint  = `INTO {{outbox_progress}} (source, ordering, closed, watermark, proven, seen, seen_at, writers) VALUES ($1, '', 0, 0, 0, 1, 0, $2)`
	updateCheckpoint  = `UPDATE {{outbox_progress}} SET writers = $2, seen = seen + 1 WHERE source = $1 AND seen = $3`
)

// checkpointTries is how often an update may lose against other relays.
const checkpointTries = 50

// Checkpoints implements [operate.Checkpoints].
func (m monitor) Checkpoints(ctx context.Context) (map[string]string, error) {
	texts := map[string]string{}
	return texts, m.unsupported(m.each(ctx, "checkpoints", selectCheckpoints, nil, func(scan sqldialect.Scan) error {
		var key, text string
		err := scan(&key, &text)
		texts[strings.TrimPrefix(key, operate.CheckpointPrefix)] = text
		return err
	}))
}

// UpdateCheckpoint implements [operate.Checkpoints].
func (m monitor) UpdateCheckpoint(ctx context.Context, broker string, change func(string, time.Time) string) error {
	for range checkpointTries {
		done, err := m.swapCheckpoint(ctx, operate.CheckpointPrefix+broker, change)
		if done || err != nil && m.sql().Classify(err) != sqldialect.Busy {
			return m.unsupported(err)
		}
	}
	return errors.New("other sessions keep changing or locking it")
}

func (m monitor) swapCheckpoint(ctx context.Context, key string, change func(string, time.Time) string) (done bool, _ error) {
	now, err := eventReader{Database: m.Database}.Now(ctx)
	if err != nil {
		return false, err
	}
	var old string
	var changes, rows int64
	if err := m.on(m.DB).Row(ctx, selectCheckpoint, key)(&old, &changes); err != nil && !errors.Is(err, sql.ErrNoRows) {
		return false, err
	}
	switch text := change(old, now); {
	case text == old:
		return true, nil
	case changes == 0:
		rows, err = m.exec(ctx, m.DB, m.sql().InsertIgnore.Of(insertCheckpoint), key, text)
	default:
		rows, err = m.exec(ctx, m.DB, updateCheckpoint, key, text, changes)
	}
	return rows > 0, err
}

// unsupported marks the errors that last until an operator migrates or grants.
func (m monitor) unsupported(err error) error {
	if err != nil && m.Lacks(err) {
		return errclass.Hint(fmt.Errorf("%w: %w", errors.ErrUnsupported, err), operate.CheckpointHint)
	}
	return err
}

// Lacks reports whether an error is about a missing table or privilege.
func (db Database) Lacks(err error) bool {
	return db.sql().IsDenied(err) || sqlcode.Of(err).In(sqlcode.NoTable, sqlcode.NoSchema) || strings.Contains(err.Error(), "no such table") // SQLite
}
