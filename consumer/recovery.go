package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// This file has the checkpointer's work for the partitions that the [gate] holds.

var errNotListed = errors.New("the broker does not list it")

// release opens the held partitions that it can. The error says why another still waits.
func (k *checkpointer) release(ctx context.Context) (failure error) {
	names := k.gate.held()
	if len(names) == 0 {
		return nil
	}
	// The log is asked afterwards, so that its end lies beyond all that these holds are about.
	holds := make([]hold, len(names))
	for i, name := range names {
		holds[i] = k.gate.holdOf(name)
	}
	all, err := k.survey(ctx, holds[0].arrived)
	k.report(ctx, err)
	for i, name := range names {
		h, at := holds[i], slices.IndexFunc(all, func(p sourcelog.Partition) bool { return p.Name == name })
		problem := cmp.Or(err, errNotListed)
		if at >= 0 && k.positions.Has(name) {
			problem = k.open(ctx, all[at], h)
		} else if at < 0 && k.positions != nil {
			_ = k.reload(ctx, name) // after a failure, the position is the one that was last seen
		}
		if problem != nil && ctx.Err() == nil && k.needsNoLog(name, h) {
			k.gate.pass(name, len(h.gaps))
		} else if problem != nil {
			failure = cmp.Or(failure, fmt.Errorf("%s waits until events that the database may lack are read again: %w", name, problem))
		}
	}
	if failure != nil {
		failure = errclass.Hint(failure, "see docs/guides/restores.md#restoring-a-go-consumer; IgnorePositions continues without those events")
	}
	return failure
}

// needsNoLog reports whether a partition has never had a position, or its position covers the gaps.
func (k *checkpointer) needsNoLog(name string, h hold) bool {
	uncovered := func(g gap) bool { return g.to > k.positions[name] }
	_, hasPosition := k.earliest[name]
	return !hasPosition || !h.lost && !h.reading && !slices.ContainsFunc(h.gaps, uncovered)
}

func (k *checkpointer) open(ctx context.Context, p sourcelog.Partition, h hold) error {
	if h.lost || h.reading {
		return k.readAgain(ctx, p, h.lost)
	}
	err := k.checkGaps(ctx, p, h)
	if errors.Is(err, errEventsLost) {
		k.gate.lose(p.Name, h.overtaken)
	} else if err != nil {
		return err
	}
	k.gate.pass(p.Name, len(h.gaps))
	return nil
}

// checkGaps looks for the messages of the gaps in the inbox. A gap that reaches back to the position
// begins with a checkpoint, after which the position is the witness of its events.
func (k *checkpointer) checkGaps(ctx context.Context, p sourcelog.Partition, h hold) error {
	if len(h.gaps) > 0 && h.gaps[0].from <= k.positions[p.Name] {
		if err := k.check(ctx, p, p.Acknowledged()); err != nil {
			return err
		}
	}
	for _, g := range h.gaps {
		for from, to := max(g.from, k.positions[p.Name], p.First, h.readTo), min(g.to, p.End); from < to; {
			jobs, ids, next, err := k.readEvents(ctx, p, from, to)
			if err == nil && len(ids) > 0 {
				err = k.transact(ctx, func(ctx context.Context, tx transaction) error { return findEvents(ctx, tx, ids...) })
			}
			if err != nil {
				return err
			}
			for _, j := range jobs {
				k.gate.record(j, false)
			}
			from = next
		}
	}
	return nil
}

// readAgain begins or continues a recovery. It reads to the end of the log, because a broker may
// also have acknowledgements beyond the group's position.
func (k *checkpointer) readAgain(ctx context.Context, p sourcelog.Partition, begin bool) error {
	if begin {
		k.c.cfg.Logger.Warn("messages are read again: the database was restored or has lost commits", "partition", p.Name, "from", max(k.positions[p.Name], p.First))
		k.trail.forget(p.Name)
		k.gate.beginReading(p.Name, k.positions[p.Name])
	}
	for {
		h := k.gate.holdOf(p.Name)
		from := max(h.readTo, p.First)
		if h.lost {
			return nil
		} else if from >= p.End {
			k.gate.read(p.Name, p.End, true)
			return nil
		}
		room := k.gate.recovered.room(ctx)
		if room == 0 {
			return ctx.Err()
		}
		records, next, err := k.read(ctx, p, from, p.End, room)
		if err != nil {
			return err
		}
		k.c.admitting.Lock()
		for _, r := range records {
			r.Delivery.Lost, r.Delivery.Receipt = h.overtaken, k.trail.expect(sourcelog.Place{Partition: p.Name, From: from, Offset: r.Offset})
			k.c.admit(k.gate.recovered, k.c.newJob(r.Delivery), k.begin)
			from = r.Offset + 1
		}
		k.c.admitting.Unlock()
		k.gate.read(p.Name, next, false)
	}
}
