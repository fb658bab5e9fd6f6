package operate

import (
	"context"
	"fmt"
	"slices"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
)

// HubOf returns the schema of an outbox's hub, or "" if it has none. It asks the database if
// configured is empty, because an operator may name a tenant's schema without the pattern.
func HubOf(ctx context.Context, o Outbox, configured string) (string, error) {
	if finder, ok := o.Backend.Monitor().(HubFinder); ok && configured == "" {
		return finder.Hub(ctx)
	}
	return configured, nil
}

// CheckResumed returns an error if the events of a tenant's target go on waiting for a pause in
// the hub, or if that cannot be read.
func CheckResumed(ctx context.Context, o Outbox, hub string, t Target) error {
	if hub == "" || hub == o.Backend.Traits().Schema {
		return nil
	}
	shown := Printable(t)
	controls, err := o.Backend.InSchema(hub).Monitor().Controls(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("%s may still be paused for all schemas, in the hub %q: %w", shown, hub, err)
	case slices.ContainsFunc(Pauses(controls), func(p storeapi.Control) bool { return t.means(TargetOf(p)) }):
		return errclass.Hint(fmt.Errorf("%s is still paused for all schemas", shown), "resume it in the hub: --schema "+hub)
	}
	return nil
}
