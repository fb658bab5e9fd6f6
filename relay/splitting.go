package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/internal/sql/silence"
)

// splitting replaces the events of a batch by their copies, where another batch would be published.
// It owns the rests of the topics whose split has failed.
//
// A key is in one batch at a time, so its copies are inserted in its order. The results are those
// of a broker, with three differences:
//
//   - An event that was split has left the table, and needs no settlement.
//   - A failed call is the database's trouble and no event's. It opens no circuit, which all topics
//     would share. The topic rests for a moment.
//   - An event that is behind an earlier row of the table has not failed. Its key is read again.
type splitting struct {
	*env
	router    *router
	buffer    *buffer
	changes   *changes
	poller    *poller
	settler   *settler
	records   *records
	readAgain func(now time.Time)

	rests map[string]*rest // by topic, until a split of it succeeds
	next  time.Time        // of the first step of a rest
}

type rest struct {
	until    time.Time
	over     bool // until is then the time from which the failure is forgotten
	pauses   backoff
	failures int
}

// splitFailure is the result of an event whose call of Split has failed.
type splitFailure struct{ cause error }

func (f *splitFailure) Error() string { return f.cause.Error() }
func (f *splitFailure) Unwrap() error { return ErrNotSent }

// errReadAgain is the result of an event for which Split has returned [ErrBehindEarlier].
var errReadAgain = fmt.Errorf("%w: %w", ErrNotSent, ErrBehindEarlier)

func (s *splitting) reset() { s.rests = map[string]*rest{} }

// splitTerms is what the loop knows when a batch begins.
type splitTerms struct {
	failures     map[string]int // by topic
	earlierRelay bool
}

func (s *splitting) prepare(b *batch) {
	failures := make(map[string]int, len(s.rests))
	for name, r := range s.rests {
		failures[name] = r.failures
	}
	b.split = splitTerms{failures, s.records.membership.balancer.hearsEarlierRelease()}
}

// topicSplit is one topic's part of a batch.
type topicSplit struct {
	Split
	topic *topic
	at    []int // the indexes of its rows in the batch
}

// publish returns one result for each item of the batch. It runs outside the loop.
func (s *splitting) publish(ctx context.Context, b *batch) []error {
	errs := make([]error, len(b.items))
	calls, untaken := planSplits(b.items, errs)
	// After a crash, other conditions might take a dropped event. It must not follow later ones then.
	if len(untaken) > 0 && !s.drop(ctx, untaken) {
		return sameResult(ErrNotSent, len(errs))
	}
	if b.split.earlierRelay {
		ctx = ability.WithEarlierRelay(ctx)
	}
	began, healthy := time.Now(), true
	for _, group := range grouped(calls, len(calls), func(c *topicSplit) callGroup { return s.bulk.groupOf(c.topic, b.split.failures[c.Topic]) }) {
		if healthy && time.Since(began) < s.cfg.PublishTimeout/2 && ctx.Err() == nil {
			healthy = s.split(ctx, b, group, errs)
			continue
		}
		for _, call := range group {
			for _, i := range call.at {
				errs[i] = ErrNotSent
			}
		}
	}
	return errs
}

// planSplits decides which branches get each event, and fills in the results of those that fail.
func planSplits(items []*item, errs []error) (calls []*topicSplit, untaken []*item) {
	byTopic, failed := map[string]*topicSplit{}, map[*queue]bool{}
	for i, it := range items {
		t := it.queue.topic
		branches, err := t.branchesOf(&it.row)
		switch {
		case failed[it.queue]:
			errs[i] = ErrHeld
		case err != nil:
			errs[i], failed[it.queue] = err, true
		case len(branches) == 0:
			untaken = append(untaken, it)
		default:
			call := byTopic[t.name]
			if call == nil {
				call = &topicSplit{Split: Split{Topic: t.name, Branches: t.route.names}, topic: t}
				byTopic[t.name], calls = call, append(calls, call)
			}
			call.add(i, SplitRow{Ref: it.row.Ref, Key: it.row.Key.Key, Branches: branches})
		}
	}
	return calls, untaken
}

func (c *topicSplit) add(at int, row SplitRow) { c.at, c.Rows = append(c.at, at), append(c.Rows, row) }

// drop settles the events that no branch takes, and reports whether that has committed.
func (s *splitting) drop(ctx context.Context, items []*item) bool {
	committed := make(chan struct{})
	s.loop.send(ctx, func() { s.settler.dropUntaken(items, func() { close(committed) }) })
	select {
	case <-committed:
		return true
	case <-ctx.Done():
		return false
	}
}

// split makes one call, and reports whether the database has answered it.
func (s *splitting) split(ctx context.Context, b *batch, group []*topicSplit, errs []error) bool {
	deadline, _ := ctx.Deadline() // a batch always has one
	all, answered := make([]Split, len(group)), true
	for i, call := range group {
		all[i] = call.Split
	}
	for i, result := range s.bulk.split(silence.WithServer(ctx, time.Until(deadline)), all) {
		s.noteResult(b, group[i], result, errs)
		answered = answered && (result.Err == nil || errors.Is(result.Err, ErrOtherBranches))
	}
	return answered
}

func (s *splitting) noteResult(b *batch, call *topicSplit, result ability.SplitResult, errs []error) {
	refusals, err := result.Refused, result.Err
	if err == nil && refusals != nil && len(refusals) != len(call.Rows) {
		err = fmt.Errorf("store answered %d rows with %d results", len(call.Rows), len(refusals))
	}
	for j, i := range call.at {
		switch it := b.items[i]; {
		case err != nil:
			errs[i] = &splitFailure{err}
		case refusals == nil || refusals[j] == nil:
			s.metrics.split.Add(1)
		case errors.Is(refusals[j], ErrBehindRefused):
			errs[i] = ErrHeld
		case errors.Is(refusals[j], ErrBehindEarlier):
			errs[i] = errReadAgain
		default:
			errs[i] = s.withhold(refusedCopy(refusals[j]), it.queue.topic.route, &it.row)
		}
	}
}

func refusedCopy(cause error) error {
	err := fmt.Errorf("the database refuses the event's copy for a branch: %w", cause)
	if HintOf(err) == "" {
		err = Hint(err, "look for a constraint, a unique index or a trigger of your own on the outbox")
	}
	if IsPermanent(err) {
		return err
	}
	return Rejected(err)
}

// returned takes the results of a batch, before the recorder does.
func (s *splitting) returned(b *batch, errs []error) {
	seen := map[*topic]bool{}
	for i, it := range b.items {
		t := it.queue.topic
		failure, isFailure := errors.AsType[*splitFailure](errs[i])
		switch {
		case seen[t] || !isFailure:
		case errors.Is(failure.cause, ErrOtherBranches):
			s.records.refused(t)
		default:
			s.rest(t, it.dest, failure.cause)
		}
		if isFailure {
			seen[t] = true
		}
	}
	if len(seen) > 0 {
		s.buffer.dropWhere(s.router.waits)
	}
}

func (s *splitting) rest(t *topic, d *destination, cause error) {
	s.health.note("split", fmt.Errorf("copy events of topic %q for its branches: %w", t.name, cause))
	if errors.Is(cause, context.DeadlineExceeded) {
		d.sizer.Forget()
	}
	r := s.rests[t.name]
	if r == nil {
		r = &rest{pauses: resumeBackoff()}
		s.rests[t.name] = r
	}
	r.begin(time.Now())
	s.next = earliest(s.next, r.until)
	s.router.setWait(t.name, forRest, true)
}

func (r *rest) begin(now time.Time) {
	r.failures++
	r.until, r.over = now.Add(r.pauses.next()), false
}

func (r *rest) end(forgetAt time.Time) { r.until, r.over = forgetAt, true }

// release lets go of the rows that were split or dropped, and has their copies fetched.
func (s *splitting) release(items []*item) {
	if len(items) == 0 {
		return
	}
	for _, it := range items {
		// With Drop, the row may have left without a split.
		if r := s.rests[it.row.Topic]; r != nil && r.over && !it.queue.topic.route.Drop {
			s.forget(it.row.Topic)
		}
	}
	s.buffer.release(items)
	s.changes.note()
	s.poller.fetchWithinBudget()
}

// step ends the rests. A failure that does not recur is forgotten, because the topic may have no
// event left whose split could succeed.
func (s *splitting) step(now time.Time) {
	if len(s.rests) == 0 || !s.loop.reached(s.next, now) {
		return
	}
	s.next = now.Add(time.Hour)
	for name, r := range s.rests {
		if !now.Before(r.until) {
			if r.over {
				s.forget(name)
				continue
			}
			r.end(now.Add(2 * s.cfg.PublishTimeout))
			s.router.setWait(name, forRest, false)
			s.readAgain(now)
		}
		s.next = earliest(s.next, r.until)
	}
	s.loop.wakeBy(s.next)
}

func (s *splitting) forget(topic string) {
	if delete(s.rests, topic); len(s.rests) == 0 {
		s.health.note("split", nil)
	}
}

// resting reports whether a Drain must wait for another try.
func (s *splitting) resting() bool {
	for _, r := range s.rests {
		if !r.over {
			return true
		}
	}
	return false
}
