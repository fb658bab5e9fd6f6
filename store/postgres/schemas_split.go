package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/relay"
)

// # Branches in many schemas
//
// A topic's record is in its own schema, so a fetch reads it in the snapshot of the
// rows. Records alone keep no note alive, or no schema that ever had a branch would be idle again.
// While a schema is idle, fetches list its records as they were last seen. So a plain route
// removes them, and the fence with them, without waiting for an event.

// errNoOutbox is about a schema that was dropped or renamed.
var errNoOutbox = errors.New("it has no outbox any more")

// Split implements relay.Splitter. It fails while the schema is down: if it kept the rows for later,
// as Settle does, it could not say which of them are refused. Rows of a schema that is gone are
// passed over.
func (s *Schemas) Split(ctx context.Context, split relay.Split) (refused []error, err error) {
	err = s.inSchemaOf(ctx, split.Topic, func(t *tenant, store *Store, topic string) (err error) {
		split.Topic, split.Rows = topic, slices.Clone(split.Rows)
		for i := range split.Rows {
			if row := &split.Rows[i]; row.ID.Hi != t.number { // of an earlier table of this name
				row.Ref = relay.Ref{}
			}
		}
		if refused, err = store.Split(ctx, split); err == nil && !t.attached.Load() { // in place of its trigger
			return s.tidy(ctx, store)
		}
		return err
	})
	switch {
	case errors.Is(err, errNoOutbox):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return refused, nil
}

// SetBranches implements relay.Splitter. A schema that is gone has no copies and needs no record.
// If another takes its name, the first split there asks for one.
func (s *Schemas) SetBranches(ctx context.Context, topic string, names []string) (waiting []string, err error) {
	err = s.inSchemaOf(ctx, topic, func(t *tenant, store *Store, topic string) (err error) {
		if waiting, err = store.SetBranches(ctx, topic, names); err != nil || len(waiting) > 0 {
			return err
		}
		if s.locked(func() { t.noteRecord(topic, names) }); !t.attached.Load() {
			return s.tidy(ctx, store)
		}
		return nil
	})
	if errors.Is(err, errNoOutbox) {
		return nil, nil
	}
	return waiting, err
}

// inSchemaOf calls do with the outbox of a topic, and the topic as it was written. An error of do
// does not take the schema down, because a wait for another relay's split is no fault of it.
func (s *Schemas) inSchemaOf(ctx context.Context, name string, do func(t *tenant, store *Store, topic string) error) error {
	schema, topic := relay.SplitTopic(name)
	var t *tenant
	var failed error
	s.locked(func() {
		if t, failed = s.tenants[schema], errNoOutbox; s.tenants == nil {
			failed = errNotOpen
		}
	})
	done, err := s.use(ctx, t, func(store *Store) error {
		failed = do(t, store, topic)
		return nil
	})
	if err != nil {
		return err
	}
	if !done && t != nil {
		s.locked(func() { failed = t.err })
	}
	if failed != nil {
		return fmt.Errorf("schema %q: %w", schema, failed)
	}
	return nil
}

// isBranchRecord reports whether a control is the record of a topic's branches. In the hub, it is
// about the hub's own outbox, and not about all schemas as a pause is.
func isBranchRecord(c relay.Control) bool { return c.Kind == relay.ControlBranches }

// readRecords returns the statement that lists a tenant's records.
//
// Index: primary key. Locks: ACCESS SHARE.
func (t *tenant) readRecords(store *Store, into *[]relay.Control) statement {
	const query = `SELECT name, reason FROM {{control}} WHERE kind = '` + relay.ControlBranches + `'`
	return statement{sql: store.db.cfg.expand(query), row: func(v [][]byte) error {
		*into = append(*into, relay.BranchRecord(t.prefix+string(v[0]), strings.Split(string(v[1]), ",")))
		return nil
	}}
}

// noteRecord is told what a topic's record is now. Another relay may remove the note of the change
// before this one has looked, and there is no note if nothing has changed.
func (t *tenant) noteRecord(topic string, names []string) {
	t.records = slices.DeleteFunc(t.records, func(c relay.Control) bool { return c.Name == t.prefix+topic })
	if len(names) > 0 {
		t.records = append(t.records, relay.BranchRecord(t.prefix+topic, names))
	}
}
