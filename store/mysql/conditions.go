package mysql

import (
	"context"
	"strings"

	"github.com/postrider/postrider/internal/ability"
)

type branchConditions = ability.BranchConditions

// Conditions implements [ability.ConditionStore].
func (sp *splitter) Conditions(ctx context.Context, topics []string) (map[string]string, error) {
	const query = "SELECT topic, branches FROM {{outbox_condition}} WHERE topic IN (?)"
	found := map[string]string{}
	err := sp.db.run(ctx, work, bind(sp.db.cfg.expand(query), bytesList(topics)), func(v row) error {
		found[text(v[0])] = text(v[1])
		return nil
	})
	return found, wrap("read conditions of branches", err)
}

// SetConditions implements [ability.ConditionStore].
func (sp *splitter) SetConditions(ctx context.Context, topics []string, text string) error {
	const (
		remove = "DELETE FROM {{outbox_condition}} WHERE topic IN (?)"
		upsert = "INSERT INTO {{outbox_condition}} (topic, branches) VALUES ? ON DUPLICATE KEY UPDATE branches = ?"
	)
	write := bind(sp.db.cfg.expand(remove), bytesList(topics))
	if text != "" {
		rows := list(len(topics), func(b *strings.Builder, i int) {
			b.WriteString(bind("(?, ?)", bytesValue(topics[i]), bytesValue(text)))
		})
		write = bind(sp.db.cfg.expand(upsert), rows, bytesValue(text))
	}
	return wrap("record conditions of branches", sp.db.run(ctx, work, beginWrite+write+commit))
}
