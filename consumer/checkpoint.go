package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/receive/inboxdb"
	"github.com/postrider/postrider/internal/receive/outage"
	"github.com/postrider/postrider/internal/receive/rebuilding"
	"github.com/postrider/postrider/internal/receive/sourcelog"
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
// come from the [trail] of this process, or else from the log. If one is missing, the [gate] holds
// the deliveries while the log is handled again from the position on. The inbox skips what it has.

const (
	checkpointInterval = 5 * time.Second
	// failedInterval follows a failed checkpoint. The consumer may lack a privilege for good.
	failedInterval = time.Minute
	// checkpointEvents bounds one transaction and one read.
	checkpointEvents = 500
	logTimeout       = 10 * time.Second
)

// checkpointer keeps the positions of a consumer whose client has a log. One goroutine runs it.
type checkpointer struct {
	c     *Consumer
	begin func(*job)
	trail trail
	gate  *gate

	log       sourcelog.Log
	positions sourcelog.Positions
	earliest  sourcelog.Earliest
	// acked has the group's positions at the last two checkpoints, the older first.
	acked  map[string][2]int64
	warned bool
}

// sourceLog returns nil if the consumer keeps no positions.
func (c *Consumer) sourceLog() sourcelog.Log {
	source, ok := c.cfg.Client.(sourcelog.Source)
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

func newCheckpointer(c *Consumer, log sourcelog.Log, begin func(*job)) *checkpointer {
	return &checkpointer{c: c, log: log, begin: begin, gate: newGate(c.recovered), earliest: sourcelog.Earliest{}, acked: map[string][2]int64{}}
}

func (k *checkpointer) run(ctx context.Context) {
	due, raised := time.After(checkpointInterval), k.gate.raised
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-due:
			pause := checkpointInterval
			if !k.report(ctx, k.checkAll(ctx)) {
				pause = failedInterval
			}
			due = time.After(pause)
			continue
		case <-raised:
		case <-retry:
		}
		began := time.Now()
		if err := k.release(ctx); err == nil {
			raised, retry = k.gate.raised, nil
			k.c.recovery.Succeed()
		} else if ctx.Err() == nil {
			raised, retry = nil, time.After(k.c.recovery.Fail(began, err))
		}
	}
}

// close passes the rest of the trail, so that the next process need not read it from the log.
// Nothing else may run.
func (k *checkpointer) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	defer k.log.Close()
	for _, name := range k.trail.names() {
		if k.positions.Has(name) {
			_ = k.advance(ctx, sourcelog.Partition{Name: name, End: math.MaxInt64}, 0) // the next process makes up for a failure
		}
	}
}

// report warns of the first failure in a row, and returns whether err is nil. A failed checkpoint
// stops nothing, and leaves the positions behind.
func (k *checkpointer) report(ctx context.Context, err error) bool {
	if err != nil && !k.warned && ctx.Err() == nil {
		k.c.cfg.Logger.Warn("the position in the source cannot be checked: a restore of the database could skip events", "error", text(err),
			"hint", "if this lasts, see docs/guides/restores.md#restoring-a-go-consumer for the privileges")
	}
	k.warned = err != nil
	return err == nil
}

// survey lists the partitions, and loads their positions. arrived is a delivery's place, or zero.
func (k *checkpointer) survey(ctx context.Context, arrived sourcelog.Place) ([]sourcelog.Partition, error) {
	if k.positions == nil { // a database refuses at once, but a broker may just not answer
		if err := k.load(ctx, nil, arrived); err != nil {
			return nil, err
		}
	}
	asking, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	all, err := k.log.Partitions(asking)
	if err == nil {
		err = k.load(ctx, all, arrived)
	}
	if err != nil {
		return nil, err
	}
	for _, p := range all {
		k.trail.prepare(p)
	}
	return all, nil
}

func (k *checkpointer) checkAll(ctx context.Context) error {
	all, err := k.survey(ctx, sourcelog.Place{})
	for _, p := range all {
		to, h := p.Acknowledged(), k.gate.holdOf(p.Name)
		before, known := k.acked[p.Name]
		k.acked[p.Name] = [2]int64{before[1], to}
		if h.lost || h.reading {
			continue
		}
		if !k.trail.prepare(p) && known {
			to = min(to, before[0]) // the process that has the trail passes the rest more cheaply
		}
		if failure := k.check(ctx, p, to); errors.Is(failure, errEventsLost) {
			k.gate.lose(p.Name, h.overtaken)
		} else if failure != nil {
			err = cmp.Or(err, fmt.Errorf("%s: %w", p.Name, failure))
		}
	}
	return err
}

// check is advance beside other processes, which move the position too.
func (k *checkpointer) check(ctx context.Context, p sourcelog.Partition, to int64) error {
	for k.positions.Has(p.Name) {
		if err := k.advance(ctx, p, to); !errors.Is(err, sourcelog.ErrMoved) {
			return err
		}
		if err := k.reload(ctx, p.Name); err != nil {
			return err
		}
	}
	return nil
}

// reload reads some positions without asking the log.
func (k *checkpointer) reload(ctx context.Context, names ...string) error {
	var stored sourcelog.Positions
	err := k.transact(ctx, func(ctx context.Context, tx transaction) (err error) {
		stored, err = tx.Positions(ctx, names)
		return err
	})
	if err != nil {
		return err
	}
	for _, name := range names {
		if delete(k.positions, name); stored.Has(name) {
			k.positions[name] = stored[name]
			k.gate.confirm(name, stored[name])
		}
	}
	k.earliest.Note(k.positions)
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
	var aligned []sourcelog.Move
	err := sourcelog.ErrMoved
	for errors.Is(err, sourcelog.ErrMoved) { // another process has come first
		err = k.transact(ctx, func(ctx context.Context, tx transaction) (err error) {
			if stored, err = tx.Positions(ctx, names); err != nil {
				return err
			}
			lost := k.earliest.Restore(stored, names)
			aligned = stored.Align(all, arrived)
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
	before := k.positions
	k.positions = stored
	k.earliest.Note(stored)
	for _, p := range all {
		epoch := p.Name + sourcelog.Epoch
		realigned := slices.ContainsFunc(aligned, func(m sourcelog.Move) bool { return m.Name == p.Name && m.From != sourcelog.Absent })
		if realigned || before.Has(epoch) && before[epoch] != stored[epoch] {
			k.gate.restart(p.Name, stored[p.Name], p.End)
		} else if stored.Has(p.Name) {
			k.gate.confirm(p.Name, stored[p.Name])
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
			if _, ids, next, err = k.readEvents(ctx, p, at, gapEnd); err != nil {
				return err
			}
		}
		err = k.transact(ctx, func(ctx context.Context, tx transaction) error {
			if err := tx.Move(ctx, k.positions.MoveTo(p.Name, next)); err != nil {
				return err
			}
			return findEvents(ctx, tx, ids...)
		})
		if err != nil {
			return err
		}
		k.gate.confirm(p.Name, next)
		if k.positions[p.Name] = next; removed {
			k.c.cfg.Logger.Warn("the broker has removed messages that may not have been applied", "partition", p.Name, "first", at, "last", next-1,
				"hint", advice.RepairAtProducer)
		}
	}
	return nil
}

func (k *checkpointer) read(ctx context.Context, p sourcelog.Partition, from, to int64, limit int) ([]sourcelog.Record, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return k.log.Read(ctx, p, from, to, min(limit, checkpointEvents))
}

// readEvents returns jobs that are not to be run. A foreign message has an id in the inbox too.
func (k *checkpointer) readEvents(ctx context.Context, p sourcelog.Partition, from, to int64) (jobs []*job, ids []string, next int64, err error) {
	records, next, err := k.read(ctx, p, from, to, checkpointEvents)
	k.c.admitting.Lock()
	defer k.c.admitting.Unlock()
	for _, r := range records {
		j := k.c.newJob(r.Delivery)
		j.Receipt = logReceipt{place: sourcelog.Place{Partition: p.Name, From: r.Offset, Offset: r.Offset}}
		jobs, ids = append(jobs, j), append(ids, j.event.ID)
	}
	return jobs, ids, next, err
}

// transact waits out conflicts, outages and rebuilds.
func (k *checkpointer) transact(ctx context.Context, do func(context.Context, transaction) error) error {
	for failed := false; ; {
		began, pause := time.Now(), outage.Jitter(50*time.Millisecond)
		err := k.c.rebuilds.During(ctx, func() error { return k.c.attempts.InTransaction(ctx, do) })
		if errors.Is(err, rebuilding.ErrHeld) && xtime.Sleep(ctx, rebuilding.Poll) {
			continue
		}
		if ctx.Err() != nil {
			return err
		}
		if err == nil || k.c.attempts.DB.Classify(err) == inboxdb.Refused {
			if failed {
				k.c.database.Succeed()
			}
			return err
		}
		if k.c.attempts.DB.Classify(err) == inboxdb.Unavailable {
			failed, pause = true, k.c.database.Fail(began, err)
		}
		if !xtime.Sleep(ctx, pause) {
			return err
		}
	}
}
