// Package reconcile compares the events of a producer with the records of a consumer.
//
// The two databases share no snapshot, and the broker between them is not read. A check therefore
// reads in the direction in which events move, so that a moving event is met at least once:
//
//	producer's outbox ──► its history ──► consumer's inbox ──► the outbox of "postrider consume"
//
// It keeps a small record of each selected event, and marks there what the consumer knows. A
// delivered event without a mark is absent. The rules in absent.go decide whether an absent event
// is in flight or missing, or whether the tables cannot tell.
package reconcile

import (
	"context"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/dbapi"
	"github.com/postrider/postrider/internal/operate"
)

// Producer is the outbox whose events are checked.
type Producer struct {
	operate.Outbox
	// Retention is how long the history is configured to keep an event.
	Retention time.Duration
	// Sources are the CloudEvents sources of its routes.
	Sources []string
}

// Consumer is a "postrider consume", a user of an inbox, or both under one name.
type Consumer struct {
	Name  string
	Inbox dbapi.InboxReader
	// Queue is the outbox of a "postrider consume" of this name. Its tables need not exist.
	Queue operate.Outbox
	// DeadRetention is how long the queue keeps a dead letter. 0 is forever.
	DeadRetention time.Duration
}

// Options select the events, and say how to judge them.
type Options struct {
	// Since and Until select the events that were in the outbox at some time of this period. Unlike
	// a range of delivery times, that still selects an event after its replay. Zero is no bound.
	Since, Until time.Time
	// Topics are patterns. Without any, all topics are selected.
	Topics []string
	Type   string
	// Grace is how long an event may take from the broker to the consumer's database.
	Grace time.Duration
	// AssumeMissing counts an absent event as missing although the tables cannot prove it.
	AssumeMissing bool
	// Limit bounds each list of events in the report. 0 is no bound.
	Limit int
	// Progress is called before each table is read, and repeatedly while it is. It may be nil.
	Progress func(table string, rows int)
}

// ConsumerError is a failure of the consumer's database. Other errors are the producer's.
type ConsumerError struct{ error }

func (e ConsumerError) Unwrap() error { return e.error }

// check is the state of one comparison.
type check struct {
	Options
	producer Producer
	// began is the start by the producer's clock, to which the consumer's times are converted.
	began  time.Time
	events eventSet
	topics []topic
	report Report
}

// Check compares the producer's events with the consumer's records. It only reads.
func Check(ctx context.Context, p Producer, consumer Consumer, o Options) (*Report, error) {
	switch {
	case !o.Until.IsZero() && !o.Since.Before(o.Until):
		return nil, operate.Refuse("--since is the earlier time", "the range of times is empty")
	case p.Retention == 0 && p.HasHistoryTable():
		return nil, operate.Refuse("set a retention for what is delivered from now on", "retention is 0s: there is no history to compare with")
	}
	c := &check{Options: o, producer: p, report: newReport(consumer.Name)}
	records, err := openRecords(ctx, c, consumer)
	if err != nil {
		return nil, ConsumerError{err}
	}
	if c.began, err = p.Now(ctx); err != nil {
		return nil, err
	}
	if o.Since.After(c.began) {
		return nil, operate.Refuse("a time without an offset is in UTC", "--since %s is in the future", stamp(o.Since))
	}
	if err := c.readProducer(ctx); err != nil {
		return nil, err
	}
	if err := c.checkHistory(ctx); err != nil {
		return nil, err
	}
	if err := records.read(ctx); err != nil {
		return nil, ConsumerError{err}
	}
	if err := c.judge(ctx, records.evidence); err != nil {
		return nil, err
	}
	c.report.check = c
	return &c.report, nil
}

// PlanRepair returns the replay of all missing events, listed or not. It leaves out an event that
// somebody else has replayed since the check.
func (r *Report) PlanRepair(ctx context.Context) (*operate.Plan, error) {
	c := r.check
	defer func() {
		for record := range c.events.all() {
			record.marks &^= planned
		}
	}()
	step := c.progress("the missing events")
	return c.producer.PlanReplayOf(ctx, c.filter(c.Since), fmt.Sprintf("missing at consumer %q", r.Consumer), func(e operate.Event) bool {
		step()
		record := c.recordOf(e)
		if record == nil || record.verdict != missing || record.at != e.At.UnixMicro() || record.has(planned) {
			return false
		}
		record.marks |= planned // the history can hold an event twice
		return true
	})
}

// pageRows is the size of a page of inbox entries, and the interval of progress reports.
const pageRows = 5000

// progress announces a table, and returns the function that counts a row of it.
func (c *check) progress(table string) (step func()) {
	rows := -1
	step = func() {
		if rows++; rows%pageRows == 0 && c.Progress != nil {
			c.Progress(table, rows)
		}
	}
	step()
	return step
}

// walk visits all selected events of a state.
func (c *check) walk(ctx context.Context, owner string, o operate.Outbox, state operate.State, f operate.Filter, visit func(operate.Event)) error {
	step := c.progress(fmt.Sprintf("the %s's %s events", owner, state))
	return o.Walk(ctx, state, f, func(e operate.Event) bool {
		visit(e)
		step()
		return true
	})
}

// operationsSince returns the operations of an action that have changed events at or after a time.
func operationsSince(ctx context.Context, o operate.Outbox, action operate.Action, since time.Time) (found []operate.Operation, _ error) {
	for before := int64(0); ; {
		page, err := o.Operations(ctx, before, pageRows)
		if err != nil {
			return nil, fmt.Errorf("operations: %w", err)
		}
		for _, op := range page {
			if before = op.ID; op.Action == action && op.Done > 0 && !op.Updated.Before(since) {
				found = append(found, op)
			}
		}
		if len(page) < pageRows {
			return found, nil
		}
	}
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
