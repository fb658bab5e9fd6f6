package eventcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/receive/rebuilding"
	"github.com/postrider/postrider/relay"
)

// keepOutOfRebuilds records the erasure, even if the place has no event of the keys, because the broker
// may. A producer's role need not reach those tables, which serve only a Go consumer there.
func (e erasure) keepOutOfRebuilds(ctx context.Context) (none remains, _ error) {
	db, err := e.loader.Connector().Open(ctx, e.database, false)
	if err != nil {
		return none, err
	}
	defer db.Close() //nolint:errcheck // the work is done or has failed
	tables, ok := db.Conn.(dbapi.Rebuilder)
	if !ok {
		return none, nil
	}
	now, err := db.Backend().Events().Now(ctx)
	if err != nil {
		return none, err
	}
	erasures := make([]rebuilding.Erasure, len(e.keys))
	for i, key := range e.keys {
		erasures[i] = rebuilding.NewErasure(key.topic, key.key, now)
	}
	err = rebuilding.Erase(ctx, tables.Rebuilds(), erasures)
	if err == nil || errors.Is(err, rebuilding.ErrNoAccess) && !e.database.IsConsumer() {
		return none, nil
	}
	return none, relay.Hint(fmt.Errorf("keep the keys out of rebuilds: %w", err), `run "postrider migrate up", and apply the statements of "postrider grants"`)
}
