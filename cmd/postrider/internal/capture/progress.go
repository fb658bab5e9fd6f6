package capture

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/relay"
)

// sampleBytes bounds the memory of [Database.Newest].
const sampleBytes = 64 << 20

// Newest returns the latest captured events that wait in the outbox, the oldest of them first.
func (d *Database) Newest(ctx context.Context, limit int) (events []relay.Event, _ error) {
	size := 0
	err := d.eachEvent(ctx, "outbox", limit, func(e *relay.Event) bool {
		events, size = append(events, *e), size+len(e.Payload)
		for name, value := range e.Headers {
			size += len(name) + len(value)
		}
		return size <= sampleBytes
	})
	slices.Reverse(events)
	return events, err
}

// EachEvent calls more with the captured events that wait, were delivered or are dead, the newest
// of each kind first, until it returns false.
func (d *Database) EachEvent(ctx context.Context, more func(*relay.Event) bool) error {
	wanted := true
	for _, token := range eventTables {
		err := d.eachEvent(ctx, token, math.MaxInt32, func(e *relay.Event) bool {
			wanted = more(e)
			return wanted
		})
		if err != nil || !wanted {
			return err
		}
	}
	return nil
}

var errEnough = errors.New("enough events")

func (d *Database) eachEvent(ctx context.Context, token string, limit int, more func(*relay.Event) bool) error {
	query := d.expand(strings.ReplaceAll(d.kind.newest, "{{outbox}}", "{{"+token+"}}"))
	err := sqldialect.Each(ctx, d.db, query, []any{limit}, func(scan sqldialect.Scan) error {
		var e relay.Event
		var headers []byte
		var created int64
		if err := scan(&e.Identity, &e.Topic, &e.Key, &e.Type, &e.Payload, &headers, &created); err != nil {
			return err
		}
		if err := json.Unmarshal(headers, &e.Headers); err != nil {
			return fmt.Errorf("headers of event %s: %w", e.Identity, err)
		}
		e.Topic, e.Branch = naming.CutBranch(e.Topic)
		if e.Created = time.Unix(created, 0); !more(&e) {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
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
