package capture

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/sql/sqldialect"
	"github.com/postrider/postrider/relay"
)

// sampleBytes bounds the memory of [Database.Newest].
const sampleBytes = 64 << 20

// Newest returns the latest captured events that wait in the outbox, the oldest of them first.
func (d *Database) Newest(ctx context.Context, limit int) (events []relay.Event, _ error) {
	size := 0
	err := sqldialect.Each(ctx, d.db, d.names.Expand(d.dialect, d.kind.newest), []any{limit}, func(scan sqldialect.Scan) error {
		if size > sampleBytes {
			return nil
		}
		var e relay.Event
		var headers []byte
		var created int64
		if err := scan(&e.Identity, &e.Topic, &e.Key, &e.Payload, &headers, &created); err != nil {
			return err
		}
		if err := json.Unmarshal(headers, &e.Headers); err != nil {
			return fmt.Errorf("headers of event %s: %w", e.Identity, err)
		}
		e.Created = time.Unix(created, 0)
		events, size = append(events, e), size+len(e.Payload)+len(headers)
		return nil
	})
	slices.Reverse(events)
	return events, err
}

// WatchReader returns a function that reports whether a reader of the database's log has received
// all that was committed before this call. A reader is a replication slot in PostgreSQL, and a user in MySQL.
func (d *Database) WatchReader(ctx context.Context, reader string) (func(context.Context) (bool, error), error) {
	args := []any{reader}
	if d.kind.position != "" {
		var position string
		if err := d.db.QueryRowContext(ctx, d.kind.position).Scan(&position); err != nil {
			return nil, err
		}
		args = append(args, position)
	}
	return func(ctx context.Context) (bool, error) {
		sessions, err := sqldialect.Collect(ctx, d.db, d.kind.caughtUp, args, sqldialect.Value[bool])
		if err == nil && len(sessions) == 0 {
			err = relay.Hint(fmt.Errorf("no reader of the log named %q is connected", reader),
				"start the connector, or name its slot or MySQL user with --reader; seeing it takes pg_monitor in PostgreSQL, and PROCESS in MySQL")
		}
		return err == nil && !slices.Contains(sessions, false), err
	}, nil
}
