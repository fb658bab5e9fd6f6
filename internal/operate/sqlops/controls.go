package sqlops

import (
	"cmp"
	"context"
	"database/sql"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/operate"
)

const (
	deleteFalsePause   = "DELETE FROM {{control}} WHERE kind = $1 AND name = $2 AND by = '" + storeapi.RecordAuthor + "'"
	deletePause        = "DELETE FROM {{control}} WHERE kind = $1 AND name = $2"
	replaceRecord      = "UPDATE {{control}} SET reason = $1 WHERE kind = $2 AND name = $3 AND reason = $4"
	selectOverruled    = "SELECT retired FROM {{outbox_condition}} WHERE topic = $1"
	insertOverruled    = "INSERT INTO {{outbox_condition}} (topic, branches, retired) VALUES ($1, '', $2) "
	deleteProbeRequest = "DELETE FROM {{control}} WHERE kind = '" + selfreport.ProbeRequest + "' AND name = $1"
)

// insertControl leaves an existing control of the same kind and name as it is.
func (db Database) insertControl(ctx context.Context, tx *sql.Tx, c storeapi.Control) (inserted bool, _ error) {
	rows, err := db.exec(ctx, tx, db.sql().InsertIgnore.Of("INTO {{control}} (kind, name, by, reason) VALUES ($1, $2, $3, $4)"), c.Kind, c.Name, c.By, c.Reason)
	return rows > 0, err
}

func (w writer) Pause(ctx context.Context, t operate.Target, by operate.Actor) (changed bool, err error) {
	pause := storeapi.Control{Kind: t.Kind, Name: t.StoredName(), By: by.Name, Reason: by.Reason}
	return w.control(ctx, "pause", t, by, func(ctx context.Context, tx *sql.Tx) (bool, error) {
		if _, err := w.exec(ctx, tx, deleteFalsePause, pause.Kind, pause.Name); err != nil { // see [storeapi.Control.IsRecord]
			return false, err
		}
		return w.insertControl(ctx, tx, pause)
	})
}

func (w writer) Resume(ctx context.Context, t operate.Target, by operate.Actor) (changed bool, err error) {
	return w.control(ctx, "resume", t, by, func(ctx context.Context, tx *sql.Tx) (bool, error) {
		rows, err := w.exec(ctx, tx, deletePause, t.Kind, t.StoredName())
		return rows > 0, err
	})
}

func (w writer) RequestProbe(ctx context.Context, t operate.Target, by operate.Actor) error {
	if err := w.RemoveProbeRequest(ctx, t); err != nil {
		return err
	}
	_, err := w.control(ctx, "resume", t, by, func(ctx context.Context, tx *sql.Tx) (bool, error) {
		return w.insertControl(ctx, tx, storeapi.Control{Kind: selfreport.ProbeRequest, Name: t.Name, By: by.Name, Reason: by.Reason})
	})
	return err
}

func (w writer) RemoveProbeRequest(ctx context.Context, t operate.Target) error {
	return w.write(ctx, func(ctx context.Context, tx *sql.Tx) error {
		_, err := w.exec(ctx, tx, deleteProbeRequest, t.Name)
		return err
	})
}

var _ operate.RecordWriter = writer{}

func (w writer) ReplaceRecord(ctx context.Context, action string, t operate.Target, c operate.RecordChange, by operate.Actor) (bool, error) {
	return w.control(ctx, action, t, by, func(ctx context.Context, tx *sql.Tx) (bool, error) {
		rows, err := w.exec(ctx, tx, replaceRecord, c.Next, storeapi.ControlBranches, t.Name, c.Old)
		if err != nil || rows == 0 {
			return false, err
		}
		found, err := collect(ctx, w.Database, tx, whole[string], selectOverruled+w.sql().ForUpdate, t.Name)
		if err == nil {
			_, err = w.exec(ctx, tx, insertOverruled+w.sql().Upsert([]string{"topic"}, []string{"retired"}), t.Name, c.Overruled(cmp.Or(found...)))
		}
		return true, err
	})
}

// control makes a change in a transaction, and tells the audit if anything has changed.
func (w writer) control(ctx context.Context, action string, t operate.Target, by operate.Actor, change func(context.Context, *sql.Tx) (bool, error)) (changed bool, err error) {
	err = w.write(ctx, func(ctx context.Context, tx *sql.Tx) (err error) {
		if changed, err = change(ctx, tx); !changed || err != nil {
			return err
		}
		return transaction{w.Database, w.table, tx}.Record(ctx, by, action, 0, t.String())
	})
	return changed, err
}
