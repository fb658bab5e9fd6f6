package postgres

import (
	"context"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/relay"
)

type branchConditions = ability.BranchConditions

// Conditions implements [ability.ConditionStore].
func (sp *splitter) Conditions(ctx context.Context, topics []string) (map[string]string, error) {
	const query = `SELECT topic, branches FROM {{outbox_condition}} WHERE topic = ANY ($1::text[])`
	found := map[string]string{}
	err := sp.db.run(ctx, settleSettings, statement{sql: sp.db.cfg.expand(query), params: []param{texts(topics)}, row: func(v [][]byte) error {
		found[string(v[0])] = string(v[1])
		return nil
	}})
	return found, wrap("read conditions of branches", err)
}

// SetConditions implements [ability.ConditionStore].
func (sp *splitter) SetConditions(ctx context.Context, topics []string, text string) error {
	const (
		remove = `DELETE FROM {{outbox_condition}} WHERE topic = ANY ($1::text[])`
		upsert = `INSERT INTO {{outbox_condition}} AS c (topic, branches) SELECT unnest($1::text[]), $2::text
			ON CONFLICT (topic) DO UPDATE SET branches = excluded.branches WHERE c.branches <> excluded.branches`
	)
	st := statement{sql: sp.db.cfg.expand(remove), params: []param{texts(topics)}}
	if text != "" {
		st.sql, st.params = sp.db.cfg.expand(upsert), append(st.params, textParam(text))
	}
	return wrap("record conditions of branches", sp.db.run(ctx, settleSettings, st))
}

// Conditions implements [ability.ConditionStore].
func (s tenantSplitter) Conditions(ctx context.Context, topics []string) (map[string]string, error) {
	found := map[string]string{}
	err := s.inSchemaOf(ctx, topics[0], func(t *tenant, store *Store, _ string) error {
		own, err := store.splitter.Conditions(ctx, withoutSchema(topics))
		for topic, text := range own {
			found[t.prefix+topic] = text
		}
		return err
	})
	return found, err
}

// SetConditions implements [ability.ConditionStore].
func (s tenantSplitter) SetConditions(ctx context.Context, topics []string, text string) error {
	return s.inSchemaOf(ctx, topics[0], func(_ *tenant, store *Store, _ string) error {
		return store.splitter.SetConditions(ctx, withoutSchema(topics), text)
	})
}

func withoutSchema(topics []string) []string {
	written := make([]string, len(topics))
	for i, topic := range topics {
		_, written[i] = relay.SplitTopic(topic)
	}
	return written
}
