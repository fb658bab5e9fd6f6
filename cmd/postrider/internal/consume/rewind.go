package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/dbapi"
	"github.com/postrider/postrider/internal/inboxdb"
	"github.com/postrider/postrider/internal/outage"
	"github.com/postrider/postrider/internal/sourcelog"
	"github.com/postrider/postrider/relay"
)

// Rewind moves the consumer's positions back to a time, and returns the partitions that it has
// moved. It needs the Name, Source and Table of cfg. Running readers notice it by themselves.
func Rewind(ctx context.Context, cfg Config, since time.Time) (moved []string, _ error) {
	source, ok := cfg.Source.(sourcelog.Source[consumer.Delivery])
	if !ok {
		return nil, relay.Hint(errors.New("a queue keeps no acknowledged messages"), `"postrider replay" sends events again from the consumer's history`)
	}
	log := source.Log()
	defer log.Close()
	all, err := log.Partitions(ctx)
	if err != nil || len(all) == 0 {
		return nil, cmp.Or(err, errNoPosition)
	}
	for _, p := range all {
		to, err := log.Locate(ctx, p, since)
		back := false
		if err == nil {
			back, err = cfg.moveBack(ctx, p.Name, to)
		}
		if err != nil {
			return moved, fmt.Errorf("rewind %s: %w", p.Name, err)
		}
		if back {
			moved = append(moved, p.Name)
		}
	}
	return moved, nil
}

var errNoPosition = relay.Hint(errors.New("the consumer has no position in this source"), "check its name and --from; to start a new consumer at a time, use --start")

// moveBack competes with the readers, which move the position forward.
func (c *Config) moveBack(ctx context.Context, name string, to int64) (bool, error) {
	for {
		stored, err := c.Table.Positions(ctx, c.owner())
		p := sourcelog.Positions(stored)
		if err != nil || !p.Has(name) {
			return false, cmp.Or(err, errNoPosition)
		}
		if p[name] <= to {
			return false, nil
		}
		moves := []sourcelog.Move{p.MoveTo(name, to), p.MoveTo(name+sourcelog.Rewound, max(p[name], p[name+sourcelog.Rewound]))}
		_, err = c.Table.Store(ctx, dbapi.Batch{Consumer: c.owner(), Moves: moves})
		if err == nil || !errors.Is(err, sourcelog.ErrMoved) && c.Table.Classify(err) != inboxdb.Busy {
			return err == nil, err
		}
		sleep(ctx, outage.Jitter(5*time.Millisecond)) // after its end, the next query fails
	}
}
