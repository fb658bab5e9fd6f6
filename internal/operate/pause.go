package operate

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
)

// Target is what can be paused.
type Target struct {
	// Kind is topic or destination.
	Kind string `json:"kind"`
	// Name is no pattern. A destination's means that one at every broker, unless it is
	// BROKER/NAME, as a relay writes it.
	Name string `json:"name"`
}

func (t Target) String() string { return fmt.Sprintf("%s %q", t.Kind, t.Name) }

// Validate returns a [Refusal] for what no relay would obey.
func (t Target) Validate() error {
	switch {
	case t.Kind != "topic" && t.Kind != "destination" || t.Name == "":
		return Refuse(`"postrider status" lists the topics, and what is paused`, "needs --topic or --destination, one of them")
	case t.Kind == "topic" && strings.Contains(t.Name, "*"):
		return Refuse("name each topic by itself", "topics are not paused by a pattern")
	}
	return checkText(t.Kind, t.Name, 1024)
}

// Pause makes every relay leave the events of a target waiting, from its next fetch on.
// changed is false if it was paused already; the first reason then stands.
func (o Outbox) Pause(ctx context.Context, t Target, by Actor) (changed bool, err error) {
	return o.control(ctx, "pause", t, by,
		o.sql().InsertIgnore.Of("INTO {{control}} (kind, name, by, reason) VALUES ($1, $2, $3, $4)"),
		t.Kind, t.Name, by.Name, by.Reason)
}

// Resume ends a pause, an operator's or a relay's. changed is false if there was none.
func (o Outbox) Resume(ctx context.Context, t Target, by Actor) (changed bool, err error) {
	return o.control(ctx, "resume", t, by, "DELETE FROM {{control}} WHERE kind = $1 AND name = $2", t.Kind, t.Name)
}

func (o Outbox) control(ctx context.Context, action string, t Target, by Actor, text string, args ...any) (changed bool, err error) {
	if err := t.Validate(); err != nil {
		return false, err
	}
	if err := o.admit(ctx, by); err != nil {
		return false, err
	}
	err = o.write(ctx, func(ctx context.Context, tx *sql.Tx) error {
		rows, err := o.exec(ctx, tx, text, args...)
		if changed = rows > 0; !changed {
			return err
		}
		return o.record(ctx, tx, by, action, 0, t.String())
	})
	if err != nil {
		return false, fmt.Errorf("%s %s: %w", action, t, err)
	}
	return changed, nil
}
