package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/inboxdb"
	"github.com/postrider/postrider/internal/outage"
	"github.com/postrider/postrider/internal/sourcelog"
)

// # Checkpoints
//
// After a restore, or a failover that loses commits, the broker has acknowledgements for events
// that the database lacks. So for each partition of a source that keeps a log, the database holds a
// position before which it has every event.
//
// Handlers commit concurrently and in any order, and a row that each of them updated would make
// them take turns. The position therefore follows in the background. A checkpoint moves it in a
// transaction that finds every passed event in the inbox, so the rule holds in every backup. The ids
// come from the [trail] of this process, or else from the log. If one is missing, the log is
// handled again from the position on, ahead of new deliveries, and the inbox skips what it has.

const (
	checkpointInterval = 5 * time.Second
	// failedInterval follows a failed checkpoint. The consumer may lack a privilege for good.
	failedInterval = time.Minute
	// checkpointEvents bounds one transaction and one read.
	checkpointEvents = 500
	logTimeout       = 10 * time.Second
)

var errEventsLost = errors.New("the inbox lacks an acknowledged event")

// checkpointer keeps the positions of a consumer whose client has a log.
type checkpointer struct {
	c     *Consumer
	begin func(*job)
	trail trail

	mu        sync.Mutex // held during a checkpoint
	log       sourcelog.Log[Delivery]
	positions sourcelog.Positions
	earliest  sourcelog.Positions // the first that this process saw
	// acked has the group's positions at the last two checkpoints, the older first.
	acked  map[string][2]int64
	warned bool
}

// sourceLog returns nil if the consumer keeps no positions.
func (c *Consumer) sourceLog() sourcelog.Log[Delivery] {
	source, ok := c.cfg.Client.(sourcelog.Source[Delivery])
	if !ok || c.cfg.IgnorePositions {
		return nil
	}
	log := source.Log()
	if log.Client() != c.cfg.Client {
		log.Close()
		c.cfg.Logger.Warn("no position is stored for a client that wraps another: a restore of the database could skip events")
		return nil
	}
	return log
}

func newCheckpointer(c *Consumer, log sourcelog.Log[Delivery], begin func(*job)) *checkpointer {
	return &checkpointer{c: c, log: log, begin: begin, earliest: sourcelog.Positions{}, acked: map[string][2]int64{}}
}

func (k *checkpointer) run(ctx context.Context) {
	for pause := checkpointInterval; wait(ctx, nil, pause); {
		if pause = checkpointInterval; !k.checkpoint(ctx, sourcelog.Place{}) {
			pause = failedInterval
		}
	}
}

// close passes the rest of the trail, so that the next process need not read it from the log.
// Nothing else may run.
func (k *checkpointer) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	defer k.log.Close()
	for name := range k.acked {
		if k.positions.Has(name) {
			_ = k.advance(ctx, sourcelog.Partition{Name: name, End: math.MaxInt64}, 0) // the next process makes up for a failure
		}
	}
}

// checkpoint reports whether it has succeeded. A failure stops nothing, and leaves the positions
// behind. arrived is the place of the process's first delivery, which waits for it, or zero.
func (k *checkpointer) checkpoint(ctx context.Context, arrived sourcelog.Place) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	err := k.checkAll(ctx, arrived)
	if err != nil && !k.warned && ctx.Err() == nil {
		k.c.cfg.Logger.Warn("the position in the source cannot be checked: a restore of the database could skip events", "error", text(err),
			"hint", "if this lasts, see docs/guides/consumers.md#restores-and-failovers for the privileges")
	}
	k.warned = err != nil
	return err == nil
}

func (k *checkpointer) checkAll(ctx context.Context, arrived sourcelog.Place) error {
	if k.positions == nil { // a database refuses at once, but a broker may just not answer
		if err := k.load(ctx, nil, arrived); err != nil {
			return err
		}
	}
	asking, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	all, err := k.log.Partitions(asking)
	if err == nil {
		err = k.load(ctx, all, arrived)
	}
	if err != nil {
		return err
	}
	for _, p := range all {
		to := min(max(p.First, p.Acked), p.End)
		before, known := k.acked[p.Name]
		k.acked[p.Name] = [2]int64{before[1], to}
		if !k.trail.prepare(p) && known && arrived.Partition == "" {
			to = min(to, before[0]) // the process that has the trail passes the rest more cheaply
		}
		if failure := k.check(ctx, p, to); failure != nil {
			err = cmp.Or(err, fmt.Errorf("%s: %w", p.Name, failure))
		}
	}
	return err
}

func (k *checkpointer) check(ctx context.Context, p sourcelog.Partition, to int64) error {
	for k.positions.Has(p.Name) {
		switch err := k.advance(ctx, p, to); {
		case errors.Is(err, errEventsLost):
			return k.handleAgain(ctx, p)
		case !errors.Is(err, sourcelog.ErrMoved):
			return err
		}
		err := k.transact(ctx, func(ctx context.Context, tx transaction) error {
			stored, err := tx.Positions(ctx, []string{p.Name})
			delete(k.positions, p.Name)
			maps.Copy(k.positions, stored)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// load reads the positions, and creates those of new and recreated partitions. It restores any that
// the database has lost altogether.
func (k *checkpointer) load(ctx context.Context, all []sourcelog.Partition, arrived sourcelog.Place) error {
	var names []string
	for _, p := range all {
		names = append(names, p.Name, p.Name+sourcelog.Epoch)
	}
	var stored sourcelog.Positions
	err := sourcelog.ErrMoved
	for errors.Is(err, sourcelog.ErrMoved) { // another process has come first
		err = k.transact(ctx, func(ctx context.Context, tx transaction) (err error) {
			if stored, err = tx.Positions(ctx, names); err != nil {
				return err
			}
			var lost []sourcelog.Move
			for _, name := range names {
				if k.earliest.Has(name) && !stored.Has(name) {
					lost = append(lost, stored.MoveTo(name, k.earliest[name]))
				}
			}
			stored.Apply(lost)
			aligned := stored.Align(all, arrived)
			stored.Apply(aligned)
			for _, m := range append(lost, aligned...) {
				if err == nil && m.From != m.To {
					err = tx.Move(ctx, m)
				}
			}
			return err
		})
	}
	if err != nil {
		return err
	}
	k.positions = stored
	for name, at := range stored {
		if !k.earliest.Has(name) {
			k.earliest[name] = at
		}
	}
	return nil
}

// advance moves a position along the trail. Before to, it fills the trail's gaps from the log.
func (k *checkpointer) advance(ctx context.Context, p sourcelog.Partition, to int64) (err error) {
	for k.positions[p.Name] < p.End { // the trail of a busy partition never ends
		at, removed := k.positions[p.Name], false
		ids, next, gapEnd := k.trail.follow(p.Name, at)
		switch gapEnd = min(gapEnd, to); {
		case next > at:
		case gapEnd <= at:
			return nil
		case at < p.First:
			next, removed = min(p.First, gapEnd), p.Counted
		default:
			if ids, next, err = k.readIDs(ctx, p, at, gapEnd); err != nil {
				return err
			}
		}
		err = k.transact(ctx, func(ctx context.Context, tx transaction) error {
			if err := tx.Move(ctx, k.positions.MoveTo(p.Name, next)); err != nil || len(ids) == 0 {
				return err
			}
			fresh, err := tx.Claim(ctx, ids) // unlike a query, this needs no further privilege
			if err == nil && fresh > 0 {
				return errEventsLost
			}
			return err
		})
		if err != nil {
			return err
		}
		if k.positions[p.Name] = next; removed {
			k.c.cfg.Logger.Warn("the broker has removed messages that may not have been applied", "partition", p.Name, "first", at, "last", next-1,
				"hint", `"postrider reconcile" finds the missing events`)
		}
	}
	return nil
}

func (k *checkpointer) read(ctx context.Context, p sourcelog.Partition, from, to int64, limit int) ([]sourcelog.Record[Delivery], int64, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return k.log.Read(ctx, p, from, to, min(limit, checkpointEvents))
}

func (k *checkpointer) readIDs(ctx context.Context, p sourcelog.Partition, from, to int64) (ids []string, next int64, err error) {
	records, next, err := k.read(ctx, p, from, to, checkpointEvents)
	k.c.admitting.Lock()
	defer k.c.admitting.Unlock()
	for _, r := range records {
		e, _ := k.c.decode(&r.Delivery) // a foreign message has an id in the inbox too
		ids = append(ids, e.ID)
	}
	return ids, next, err
}

// handleAgain reads to the end of the log, because a broker may also have acknowledgements beyond
// the group's position.
func (k *checkpointer) handleAgain(ctx context.Context, p sourcelog.Partition) error {
	k.c.admitting.Lock()
	defer k.c.admitting.Unlock()
	from := max(k.positions[p.Name], p.First)
	k.c.cfg.Logger.Warn("messages are read again: the database was restored or has lost commits", "partition", p.Name, "from", from)
	k.trail.forget(p.Name)
	for from < p.End {
		room := k.c.hand.room(ctx)
		if room == 0 {
			return ctx.Err()
		}
		records, next, err := k.read(ctx, p, from, p.End, room)
		if err != nil {
			return err
		}
		for _, r := range records {
			r.Delivery.Receipt = k.trail.expect(sourcelog.Place{Partition: p.Name, From: from, Offset: r.Offset})
			k.c.admit(r.Delivery, k.begin)
			from = r.Offset + 1
		}
		from = next
	}
	return nil
}

// transact waits out conflicts and outages.
func (k *checkpointer) transact(ctx context.Context, do func(context.Context, transaction) error) error {
	for failed := false; ; {
		began, pause := time.Now(), outage.Jitter(50*time.Millisecond)
		err := k.c.inTransaction(ctx, do)
		if ctx.Err() != nil {
			return err
		}
		if err == nil || k.c.db.Classify(err) == inboxdb.Refused {
			if failed {
				k.c.database.Succeed()
			}
			return err
		}
		if k.c.db.Classify(err) == inboxdb.Unavailable {
			failed, pause = true, k.c.database.Fail(began, err)
		}
		if !wait(ctx, nil, pause) {
			return err
		}
	}
}
