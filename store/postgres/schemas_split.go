package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/postrider/postrider/relay"
)

// # Branches in many schemas
//
// A topic's record and guards are in its own schema, so a fetch reads them in the snapshot of the
// rows. They alone keep no note alive, or no schema that ever had a branch would be idle again.
//
// The guards of copies are in the hub too. A relay of an earlier release learns a schema's pauses
// only when it fetches from that schema, and may retry held copies before that.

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
		if waiting, err = store.SetBranches(ctx, topic, names); err == nil && len(waiting) == 0 && !t.attached.Load() {
			return s.tidy(ctx, store)
		}
		return err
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
