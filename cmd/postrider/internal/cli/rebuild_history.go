package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
)

// A replayed event follows those that wait. So a rebuild from the history first stops the reading, and
// lets the handler apply what was read. New messages stay in the broker until the replay is stored.

// replayRows bounds a page of events, and so one operation and its memory.
const replayRows = 5000

// fromHistory takes whether an earlier run has paused the consumer, and whether it has stopped the reading.
func (r *rebuild) fromHistory(paused, stopped bool) course {
	var steps []rebuildStep
	if !paused {
		steps = []rebuildStep{{"stopping the reading", r.drain}}
	}
	steps = slices.Concat(steps, r.emptying(), []rebuildStep{
		{"replaying", r.replay},
		{"resuming", r.resume},
		{"reading again", func(ctx context.Context) error { return consume.SetStopped(ctx, r.source, false) }},
	})
	return course{origin: "the consumer's history", interrupted: stopped, steps: steps, follow: r.follow}
}

// requireHistory returns an error unless the history has all events of the period.
func (r *rebuild) requireHistory(ctx context.Context) error {
	coverage, err := r.outbox.Coverage(ctx, r.from, time.Time{})
	expired, expiryErr := r.outbox.ExpiredBefore(ctx, r.start())
	var events, omitted int
	listErr := r.eachEvent(ctx, operate.Delivered, r.from, func(e operate.Event) {
		if events++; e.Omitted {
			omitted++
		}
	})
	switch err = errors.Join(err, expiryErr, listErr); {
	case err != nil:
		return fmt.Errorf("the history cannot be read: %w", err)
	case events == 0:
		return errors.New("the history has no event of the period")
	case !expired.IsZero():
		return fmt.Errorf("the history may lack those before %s", expired.Format(time.RFC3339))
	case len(coverage.HistoryGaps) > 0:
		return fmt.Errorf("the history has a gap until %s", coverage.HistoryGaps[len(coverage.HistoryGaps)-1].Until.Format(time.RFC3339))
	case omitted > 0:
		return fmt.Errorf("the history lacks the payloads of %d events", omitted)
	}
	return nil
}

func (r *rebuild) eachEvent(ctx context.Context, state operate.State, since time.Time, do func(operate.Event)) error {
	for cursor := ""; ; {
		events, next, err := r.outbox.Events(ctx, state, operate.Filter{Since: since}, cursor, replayRows)
		for _, e := range events {
			do(e)
		}
		if cursor = next; err != nil || next == "" {
			return err
		}
	}
}

// drain stops the reading, and returns when no event waits.
func (r *rebuild) drain(ctx context.Context) error {
	if err := consume.SetStopped(ctx, r.source, true); err != nil {
		return err
	}
	for began := time.Now(); ; rest(ctx, began) {
		noticed := time.Since(began) > 2*consume.StopInterval
		waiting, err := r.source.Table.Backlog(ctx, r.cfg.Consumers[0].MaxBacklog)
		if err != nil || waiting == 0 && noticed {
			return err
		}
		if noticed {
			fmt.Fprintln(r.term.stderr, oneLine(r.term.scoped(fmt.Sprintf(`%d events must first be applied or cancelled; "postrider status" says why they wait`, waiting))))
		}
	}
}

// replay moves the period from the history to the waiting events, the oldest first.
func (r *rebuild) replay(ctx context.Context) error {
	earlier, err := r.outbox.Operations(ctx, 0, 100)
	for _, op := range earlier {
		if err == nil && op.Stage == operate.Running && strings.HasPrefix(op.Reason, r.reasonPrefix()) {
			_, err = r.outbox.Abort(ctx, op.ID, r.actor)
		}
	}
	for replayed := int64(0); err == nil; {
		var done int64
		if done, err = r.replayOldest(ctx); err == nil && done == 0 {
			return r.checkOrder(ctx)
		}
		replayed += done
		fmt.Fprintf(r.term.stderr, "replayed %d events\n", replayed)
	}
	return err
}

func (r *rebuild) replayOldest(ctx context.Context) (done int64, _ error) {
	oldest, _, err := r.outbox.Events(ctx, operate.Delivered, operate.Filter{Since: r.from}, "", replayRows)
	if err != nil || len(oldest) == 0 {
		return 0, err
	}
	plan, err := r.outbox.Plan(ctx, operate.Replay, operate.Filter{Since: r.from, Until: oldest[len(oldest)-1].At.Add(time.Millisecond)})
	if err != nil {
		return 0, err
	}
	op, err := r.outbox.Start(ctx, plan, r.actor)
	if err == nil {
		op, err = r.outbox.Run(ctx, op.ID, r.actor, operate.Pace{Turn: op.Turn})
	}
	if err = cmp.Or(err, ctx.Err()); err == nil && (op.Done == 0 || op.Done < op.Total) {
		err = fmt.Errorf("operation %d could not replay all its events: %s", op.ID, op.Account())
	}
	return op.Done, err
}

// checkOrder finds an event whose transaction has outlasted [rebuild.drain].
func (r *rebuild) checkOrder(ctx context.Context) error {
	early := 0
	err := r.eachEvent(ctx, operate.Pending, time.Time{}, func(e operate.Event) {
		if e.Generation == 0 {
			early++
		}
	})
	if err == nil && early > 0 {
		return relay.Hint(fmt.Errorf("%d new events were stored among the replayed ones", early), `cancel those of generation 0, and retry them when the rebuild has finished`)
	}
	return err
}
