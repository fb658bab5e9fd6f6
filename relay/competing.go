package relay

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"
)

// # Competing claims
//
// The classical way, for teams that want exactly that: claim a batch with row
// locks, publish it, mark or delete it in the claim's own transaction, commit.
// Several relays take disjoint batches. There is order within a batch only, and
// none per key across relays, and no held keys: a row that fails gets its
// attempts and its retry_at and is claimed again when that has come.
//
// The locks are held while the broker is called, so the time for that is
// bounded by the publish timeout, and what was accepted is settled and
// committed whatever follows.
//
// Destinations fail apart from each other here too (destination.go): one that is
// unavailable pauses and its topics are left out of the claims, or its rows, which
// are the oldest, would be claimed each time and leave no room for others. So are
// those that operators paused, which a look at the table tells before each claim.
func (p *pump) compete(ctx context.Context) (DrainReport, error) {
	claimer := p.store.(Claimer) // checked by Config.validate
	defer p.leftStatus.Store(nil)
	before := p.snapshotTotals()
	failing := backoff{base: 100 * time.Millisecond, cap: 5 * time.Second}
	var wait, passing time.Duration
	for p.attend(ctx, max(wait, time.Until(p.nextCall)), p.introduced) {
		if p.once && p.keptOut() {
			return DrainReport{Left: p.leftovers()}, nil
		}
		if p.once && p.leaseErr != nil && !p.admitted() {
			return p.competed(before), p.leaseErr
		}
		round := competingRound{passing: passing}
		now := time.Now()
		p.reopen(now)
		claimed, without := 0, []string(nil)
		look, err := p.store.Fetch(ctx, FetchQuery{Peek: true, Rows: 1, Bytes: 1})
		if err == nil && !p.admitted() { // also when the look has outlasted the lease
			p.lastLoop.Store(time.Now().UnixNano())
			wait = jitter(p.db.PollInterval)
			continue
		}
		if err == nil {
			p.setPaused(look.Paused)
			without = p.without()
			p.fetches.Add(1)
			claimed, err = claimer.Compete(ctx, p.db.Batch, without, func(ctx context.Context, rows []Row) Settlement {
				return p.competingBatch(ctx, rows, &round)
			})
		}
		p.lastLoop.Store(time.Now().UnixNano())
		if err == nil { // the claim has committed
			p.delivered.Add(int64(len(round.accepted)))
			p.tally.add(len(round.accepted), func(i int) *Row { return round.accepted[i] })
			if round.settled {
				p.lastSettle.Store(time.Now().UnixNano())
			}
			err = p.writePauses(ctx, p.pauses)
			p.pauses = nil
		}
		p.noteDatabase("claim", err)
		passed := claimed == p.db.Batch && round.passed
		if claimed < p.db.Batch || len(round.accepted) > 0 {
			passing = 0
		} else if passed {
			passing += time.Since(now)
		}
		// More rows are held or topics left out now: what stood behind them may be claimed.
		learned := err == nil && claimed > 0 && (passed || len(p.without()) > len(without))
		if p.once && !learned && (err != nil || claimed == 0 || len(round.accepted) == 0) {
			p.leftReason = slices.Concat(p.unavailable(), p.unroutable(), p.pausedLeft())
			p.attend(ctx, 0, func() bool { return !p.choreRunning })
			p.heldLeft(ctx)
			return p.competed(before), err
		}
		wait = jitter(p.db.PollInterval)
		switch {
		case err != nil:
			wait = failing.next()
		case learned:
			wait = 0
		default:
			failing.reset()
			// Refused rows have stepped aside. With a rest after each batch of them, the oldest
			// would be due again before the later ones were ever tried.
			moved := len(round.accepted) > 0 || round.refused == claimed
			if claimed == p.db.Batch && p.db.WhenFull == WhenFullAgain && moved {
				wait = 0
			}
		}
		for d := range p.pausedDests {
			wait = min(wait, max(time.Until(d.until), 0))
		}
	}
	return p.competed(before), nil
}

func (p *pump) competed(before totals) DrainReport {
	after := p.snapshotTotals()
	return DrainReport{Delivered: after.delivered - before.delivered, Dead: after.dead - before.dead, Left: p.leftReason}
}

// competingRound is what one batch met.
type competingRound struct {
	accepted []*Row
	refused  int           // rows that were rejected, for now or for good
	settled  bool          // something changed in the table
	passed   bool          // rows of a paused destination were held without a try
	timedOut bool          // a call was not answered in time
	passing  time.Duration // spent on passing such rows since anything was sent
}

// competingBatch publishes a claimed batch and says how to settle it.
func (p *pump) competingBatch(ctx context.Context, rows []Row, round *competingRound) Settlement {
	// The end of Run must not cut a batch in two: what is claimed is sent.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.r.cfg.PublishTimeout)
	defer cancel()
	var s Settlement
	items := p.competingItems(rows)
	probesFirst(items)
	calls := p.competingCalls(items)
	p.resolveFor(calls...)
	for _, c := range calls {
		if p.competingCall(ctx, c, &s, round) && p.db.OnError == OnErrorStop {
			break
		}
	}
	for _, c := range calls { // no fetch tells of a failover here
		if c.resolution != nil {
			p.server.Identity = c.resolution.server
		}
	}
	round.settled = len(s.Delivered)+len(s.Marks)+len(s.Dead) > 0
	if round.timedOut && !round.settled && len(rows) == p.db.Batch {
		stepAside(items, &s)
	}
	return s
}

// competingItems finds the destinations of a batch. Rows without a route are left as
// they are; their topic is left out from now on.
func (p *pump) competingItems(rows []Row) (items []*item) {
	for i := range rows {
		t := p.topicOf(rows[i].Topic)
		if t.route == nil {
			t.unroutable = true
			continue
		}
		d := p.destinationOf(t, &rows[i])
		items = append(items, &item{row: rows[i], dest: d, queue: &queue{key: rows[i].Key, topic: t, dest: d}})
	}
	return items
}

// competingCalls divides a batch into calls: of one event each where a failure
// ends the batch, else of what goes to one destination, or to one broker that mixes
// them. The events of a key stay in order, also where they go to several.
func (p *pump) competingCalls(items []*item) []*call {
	var done, calls []*call
	queues := map[Key]*queue{}
	next := func() {
		// What is only tried goes last: it may take all the time that there is.
		slices.SortStableFunc(calls, func(a, b *call) int {
			return cmp.Compare(a.items[0].dest.state, b.items[0].dest.state)
		})
		done, calls = append(done, calls...), nil
		clear(queues)
	}
	for _, it := range items {
		row, d := &it.row, it.dest
		if q := queues[row.Key]; p.db.OnError == OnErrorStop || q != nil && q.dest.outlet != d.outlet {
			next()
		}
		if q := queues[row.Key]; q != nil {
			it.queue = q
		} else if row.Key.Key != "" {
			queues[row.Key] = it.queue
		}
		at := slices.IndexFunc(calls, func(c *call) bool { return c.outlet == d.outlet })
		if at < 0 {
			at = len(calls)
			calls = append(calls, &call{outlet: d.outlet, broker: d.broker})
		}
		calls[at].items = append(calls[at].items, it)
	}
	next()
	return done
}

// competingCall makes a call and adds its outcomes. It reports whether an event
// failed.
func (p *pump) competingCall(ctx context.Context, c *call, s *Settlement, round *competingRound) bool {
	c.items = slices.DeleteFunc(c.items, func(it *item) bool {
		paused := p.blocked(it.dest) // by a call before, or by an operator
		if paused {
			p.competingPause(it, s, round)
			round.passed = round.passed || it.dest.dynamic
		}
		return paused
	})
	if len(c.items) == 0 {
		return false // nothing failed now: what is behind may be for another destination
	}
	if ctx.Err() != nil { // the calls before took all the time
		return true
	}
	began := time.Now()
	c.seq = p.failSeq
	p.nextCall = p.r.ceiling.book(len(c.items), began)
	errs := p.publish(ctx, c)
	failed, unsent := 0, 0
	for i, err := range errs {
		it := c.items[i]
		if err != nil {
			failed++
			if errors.Is(err, errNoRoom) {
				unsent++
			}
			continue
		}
		round.accepted = append(round.accepted, &it.row)
		s.Delivered = append(s.Delivered, it.row.Ref)
		p.works(it.dest, c, it.suspectRow())
	}
	for i, err := range errs {
		switch it := c.items[i]; {
		case err == nil, errors.Is(err, ErrHeld), errors.Is(err, errNoRoom): // claimed again in order with the one before
		case IsRejected(err), IsPermanent(err):
			round.refused++
			p.competingFailure(it.queue.topic.route, &it.row, err, s)
		default:
			round.timedOut = round.timedOut || ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded)
			if errors.Is(err, errLeftOut) && p.db.OnError == OnErrorStop {
				// It is the oldest, and no other is tried before it: it would end each
				// batch, for ever.
				k := it.suspectRow()
				if it.dest.suspects[k] == nil {
					it.dest.accuse(k, p.failSeq)
				}
				it.dest.suspects[k].othersPass = true
			}
			if alone, times := p.failed(it.dest, it.suspectRow(), err); alone && !it.dest.paused() {
				s.Marks = append(s.Marks, Mark{
					Ref: it.row.Ref, Held: HeldRetry, After: retryDelay(times), Attempts: it.row.Attempts, Error: safeError(err),
				})
				continue
			}
			p.competingPause(it, s, round)
		}
	}
	p.observePublish(time.Since(began), len(errs)-unsent, failed-unsent)
	return failed > 0
}

func (p *pump) competingFailure(rt *route, row *Row, err error, s *Settlement) {
	attempts := saturated(row.Attempts)
	final := IsPermanent(err) || rt.MaxAttempts > 0 && attempts >= rt.MaxAttempts
	switch {
	case final && rt.deadLetters(row.Key.Key):
		s.Dead = append(s.Dead, Death{Ref: row.Ref, Attempts: attempts, Class: string(classOf(err)), Cause: safeError(err)})
		p.deadEvents.Add(1)
	case final:
		s.Marks = append(s.Marks, Mark{Ref: row.Ref, Held: HeldBlocked, Attempts: attempts, Error: safeError(err)})
	default:
		s.Marks = append(s.Marks, Mark{
			Ref: row.Ref, Held: HeldRetry, After: retryDelay(attempts), Attempts: attempts, Error: safeError(err),
		})
	}
}
