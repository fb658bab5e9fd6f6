package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/receive/inboxdb"
	"github.com/postrider/postrider/internal/receive/outage"
	"github.com/postrider/postrider/internal/receive/sourcelog"
	"github.com/postrider/postrider/relay"
)

// # Rewinding
//
// Events that wait in the outbox would be delivered before the older ones that a rewind reads again.
// So the transaction that moves a position back also withdraws the waiting events after it, and the
// readers store them again in their turn. A partition is therefore rewound completely or not at
// all, wherever the command stops. An event is withdrawn only if its message was just read from
// the log, because no other would come again.
//
// The broker can still remove that message before its turn. A withdrawn event therefore becomes a
// dead letter, which only the transaction that stores its message again deletes.

// Rewound is what a rewind has done in one partition.
type Rewound struct {
	Partition string
	// Moved is false if the position was not after the time.
	Moved bool
	// Withdrawn counts the waiting events that will be stored again. Kept counts those that stay ahead
	// of the rewound ones, because the broker no longer has their messages.
	Withdrawn, Kept int
	// Short says that the broker has removed messages that may be of the period. Begins is then the
	// time of its oldest message, or zero if it has none.
	Short  bool
	Begins time.Time
}

// Rewind moves the consumer's positions back to a time. It returns the partitions that it has
// finished, also after an error. It needs the Name, Source, Table and Decoder of cfg. Running readers
// notice it by themselves. keepTopics is [rebuilding.Doubts].Kept.
func Rewind(ctx context.Context, cfg Config, since time.Time, keepTopics []string) (done []Rewound, _ error) {
	r := rewinder{Config: &cfg, erased: map[string]bool{}}
	source, ok := r.Source.(sourcelog.Source)
	if !ok {
		return nil, relay.Hint(ErrQueue, `"postrider replay" sends events again from the consumer's history`)
	}
	r.log = source.Log()
	defer r.log.Close()
	all, err := r.prepare(ctx)
	if err != nil {
		return nil, err
	}
	starts, err := r.locate(ctx, all, since)
	if err != nil {
		return nil, err
	}
	if err := r.findErased(ctx, all, starts, keepTopics); err != nil {
		return nil, err
	}
	for i, p := range all {
		result, err := r.rewind(ctx, p, starts[i])
		if err != nil {
			return done, relay.Hint(fmt.Errorf("rewind %s: %w", p.Name, err),
				cmp.Or(relay.HintOf(err), "this partition and the later ones may not be rewound: run the command again"))
		}
		done = append(done, result)
	}
	return done, nil
}

// ErrQueue says that a source cannot be rewound.
var ErrQueue = errors.New("a queue keeps no acknowledged messages")

var errNoPosition = relay.Hint(errors.New("the consumer has no position in this source"),
	`check its name and --from; if a restore has lost the position, start "postrider consume" once while the handler is stopped or paused, `+
		"and then rewind with --since 1970-01-01; to start a new consumer at a time, use --start")

type rewinder struct {
	*Config
	log sourcelog.Log
	// The positions, and then the marks of the waiting rows, as they were at the beginning.
	positions sourcelog.Positions
	waiting   []string
	// erased is [withdrawal].erased.
	erased map[string]bool
}

// prepare returns the partitions, unless the rewind could not keep its promise for all of them.
func (r *rewinder) prepare(ctx context.Context) ([]sourcelog.Partition, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	all, err := r.log.Partitions(ctx)
	if err != nil || len(all) == 0 {
		return nil, cmp.Or(err, errNoPosition)
	}
	if all[0].Incomplete {
		return nil, relay.Hint(errors.New("a partition is unavailable, so nothing was rewound"), "run the command again when every partition has a leader")
	}
	r.positions, err = r.Table.Positions(ctx, r.owner())
	if err != nil || slices.ContainsFunc(all, func(p sourcelog.Partition) bool { return !r.positions.Has(p.Name) }) {
		return nil, cmp.Or(err, errNoPosition)
	}
	list := &dbapi.Withdrawal{Header: headerKeyRule, Choose: func(_ context.Context, values []string) ([]int, error) {
		r.waiting = values
		return nil, nil
	}}
	if _, err := r.Table.Store(ctx, dbapi.Batch{Consumer: r.owner(), Withdraw: list, DryRun: true}); err != nil {
		return nil, fmt.Errorf("list the waiting events: %w", err)
	}
	if unplaced := len(slices.DeleteFunc(slices.Clone(r.waiting), hasMark)); unplaced > 0 {
		return nil, relay.Hint(
			fmt.Errorf("the rewound events would follow %s whose place in the source is unknown, as after an upgrade", english.Plural(unplaced, "waiting event", "")),
			`wait for their delivery; "postrider status" shows what holds them`)
	}
	return all, nil
}

// locate returns the offset of a time in each partition.
func (r *rewinder) locate(ctx context.Context, all []sourcelog.Partition, since time.Time) (starts []int64, _ error) {
	for _, p := range all {
		locating, cancel := context.WithTimeout(ctx, attemptTimeout)
		start, err := r.log.Locate(locating, p, since)
		if cancel(); err != nil {
			return nil, fmt.Errorf("find the time in %s: %w", p.Name, err)
		}
		starts = append(starts, start)
	}
	return starts, nil
}

func (r *rewinder) rewind(ctx context.Context, p sourcelog.Partition, to int64) (_ Rewound, err error) {
	locating, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	result := Rewound{Partition: p.Name}
	if result.Short = p.Trimmed && to <= p.First; result.Short {
		var first sourcelog.Record
		first, _, err = oldestRecord(locating, r.log, p)
		result.Begins = first.Delivery.Time
	}
	if err != nil {
		return result, err
	}
	missing, err := r.missingBefore(locating, p, to)
	if err != nil {
		return result, err
	}
	// Reading the log for most rows now keeps the transaction short.
	w := &withdrawal{
		log: r.log, partition: p, from: to, to: r.positions[p.Name], lowest: r.positions[p.Name], erased: r.erased,
		read: map[int64]bool{}, present: map[mark]bool{},
	}
	w.forget()
	if _, err := w.choose(ctx, r.waiting); err != nil {
		return result, err
	}
	result.Moved, err = r.moveBack(ctx, w, missing)
	if result.Moved {
		result.Withdrawn, result.Kept = len(w.chosen), len(w.kept)
	}
	return result, err
}

// missingBefore returns the offset before which the database may still lack messages after a
// rewind, or 0 if it lacks none.
func (r *rewinder) missingBefore(ctx context.Context, p sourcelog.Partition, to int64) (int64, error) {
	inherited := r.positions[p.Name+sourcelog.Inherited]
	if inherited == 0 {
		return 0, nil
	}
	beginning, err := r.log.Locate(ctx, p, time.Unix(0, 0))
	if err != nil || to <= beginning {
		return 0, err
	}
	return min(inherited, to), nil
}

// moveBack competes with the readers, which move the position forward, and with the relays.
func (r *rewinder) moveBack(ctx context.Context, w *withdrawal, missing int64) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	for name := w.partition.Name; ; {
		stored, err := r.Table.Positions(ctx, r.owner())
		p := sourcelog.Positions(stored)
		if err != nil || !p.Has(name) {
			return false, cmp.Or(err, errNoPosition)
		}
		if p[name] <= w.from {
			return false, nil
		}
		w.to = max(p[name], p[name+sourcelog.Rewound])
		w.forget()
		moves := movesBack(p, name, w.from, w.lowest)
		if missing < p[name+sourcelog.Inherited] {
			moves = append(moves, p.MoveTo(name+sourcelog.Inherited, missing))
		}
		_, err = r.Table.Store(ctx, dbapi.Batch{
			Consumer: r.owner(), Moves: moves,
			Withdraw: &dbapi.Withdrawal{Header: headerKeyRule, Prefix: markPrefix(name), Choose: w.choose},
		})
		if err == nil || !errors.Is(err, sourcelog.ErrMoved) && r.Table.Classify(err) != inboxdb.Busy {
			return err == nil, err
		}
		if !xtime.Sleep(ctx, outage.Jitter(5*time.Millisecond)) {
			return false, relay.Hint(err, "the consumer is too busy: stop it, and run the command again")
		}
	}
}

// movesBack extends a rewind that is under way. It passes the end of that rewind through 0, so that
// it always writes it, and so conflicts with a reader that declares it complete.
func movesBack(p sourcelog.Positions, name string, to, withdrawn int64) []sourcelog.Move {
	rewound := name + sourcelog.Rewound
	if p[rewound] > p[name] {
		withdrawn = min(withdrawn, firstAtRisk(p, name))
	}
	return []sourcelog.Move{
		p.MoveTo(name, to), p.MoveTo(rewound, 0),
		{Name: rewound, From: 0, To: max(p[name], p[rewound])},
		p.MoveTo(name+sourcelog.Withdrawn, withdrawn),
	}
}
