package consume

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/receive/inboxdb"
	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// This file has what a rebuild needs of a consumer's positions. Each function needs the Name and Table of its cfg.

// StopInterval is how often a reader that stores messages asks whether a rebuild has stopped it.
const StopInterval = time.Second

// IsLibrary reports whether the positions under the name are those of a Go consumer.
func IsLibrary(ctx context.Context, cfg Config) (bool, error) {
	own, err := cfg.Table.Positions(ctx, cfg.owner())
	if err != nil || len(own) > 0 {
		return false, err
	}
	plain, err := cfg.Table.Positions(ctx, cfg.Name)
	return len(plain) > 0, err
}

// IsQueue reports whether the Source keeps no log.
func IsQueue(cfg Config) bool {
	_, isLog := cfg.Source.(sourcelog.Source)
	return !isLog
}

// IsStopped reports whether a rebuild has stopped the consumer's reading.
func IsStopped(ctx context.Context, cfg Config) (bool, error) {
	positions, err := cfg.Table.Positions(ctx, cfg.owner())
	return positions[sourcelog.Stopped] > 0, err
}

// SetStopped stops or continues the consumer's reading.
func SetStopped(ctx context.Context, cfg Config, stopped bool) error {
	positions, err := cfg.Table.Positions(ctx, cfg.owner())
	if err != nil {
		return err
	}
	move := sourcelog.Positions(positions).MoveTo(sourcelog.Stopped, 0)
	if stopped {
		move.To = 1
	}
	_, err = cfg.Table.Store(ctx, dbapi.Batch{Consumer: cfg.owner(), Moves: []sourcelog.Move{move}})
	return err
}

// Ends returns the present end of each partition of the Source.
func Ends(ctx context.Context, cfg Config) (sourcelog.Positions, error) {
	source, ok := cfg.Source.(sourcelog.Source)
	if !ok {
		return nil, ErrQueue
	}
	log, ends := source.Log(), sourcelog.Positions{}
	defer log.Close()
	all, err := log.Partitions(ctx)
	for _, p := range all {
		ends[p.Name] = p.End
	}
	return ends, err
}

// Begins returns the time of the Source's oldest message, or the present if it has none. It returns
// zero if a partition lacks its first message although it was not trimmed, as after a compaction.
func Begins(ctx context.Context, cfg Config) (time.Time, error) {
	source, ok := cfg.Source.(sourcelog.Source)
	if !ok {
		return time.Time{}, ErrQueue
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	log, begins := source.Log(), time.Now()
	defer log.Close()
	all, err := log.Partitions(ctx)
	if err != nil {
		return time.Time{}, err
	}
	for _, p := range all {
		first, found, err := oldestRecord(ctx, log, p)
		if err != nil || found && first.Offset > p.First && !p.Trimmed {
			return time.Time{}, err
		}
		if found && first.Delivery.Time.Before(begins) {
			begins = first.Delivery.Time
		}
	}
	return begins, nil
}

// Distance returns by how many offsets the stored positions are before the ends.
func Distance(ctx context.Context, cfg Config, ends sourcelog.Positions) (offsets int64, _ error) {
	positions, err := cfg.Table.Positions(ctx, cfg.owner())
	for name, end := range ends {
		offsets += max(end-positions[name], 0)
	}
	return offsets, err
}

// mayStore returns [sourcelog.ErrStopped] during a rebuild.
func (w *writer) mayStore(ctx context.Context) error {
	if time.Since(w.unstopped) < StopInterval {
		return nil
	}
	asked := time.Now()
	switch stopped, err := IsStopped(ctx, *w.Config); {
	case err != nil && w.Table.Classify(err) != inboxdb.Refused: // a reader may lack access to the positions
		return err
	case stopped:
		return sourcelog.ErrStopped
	}
	w.unstopped = asked
	return nil
}
