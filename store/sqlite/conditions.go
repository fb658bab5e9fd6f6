package sqlite

import (
	"context"
	"database/sql"

	"github.com/postrider/postrider/internal/ability"
)

type branchConditions = ability.BranchConditions

// Conditions implements [ability.ConditionStore].
func (sp *splitter) Conditions(ctx context.Context, topics []string) (map[string]string, error) {
	const query = `SELECT topic, branches FROM {{outbox_condition}} WHERE topic IN ` + listedNames
	found := map[string]string{}
	err := sp.db.read(ctx, func(tx transaction) error {
		_, err := collect(ctx, tx, sp.db.sql(query), []any{nameList(topics)}, func(rows *sql.Rows) (topic string, err error) {
			var text string
			err = rows.Scan(&topic, &text)
			found[topic] = text
			return topic, err
		})
		return err
	})
	return found, sp.db.explain("read conditions of branches in outbox", err)
}

// SetConditions implements [ability.ConditionStore].
func (sp *splitter) SetConditions(ctx context.Context, topics []string, text string) error {
	const (
		remove = `DELETE FROM {{outbox_condition}} WHERE topic IN ` + listedNames
		upsert = `INSERT INTO {{outbox_condition}} (topic, branches) SELECT name, ?2 FROM ` + listedNames + ` WHERE true
			ON CONFLICT (topic) DO UPDATE SET branches = excluded.branches WHERE branches <> excluded.branches`
	)
	query, args := remove, []any{nameList(topics)}
	if text != "" {
		query, args = upsert, append(args, text)
	}
	return sp.db.explain("record conditions of branches in outbox", sp.db.write(ctx, true, func(tx transaction) error {
		_, err := tx.ExecContext(ctx, sp.db.sql(query), args...)
		return err
	}))
}
