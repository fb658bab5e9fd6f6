// Package reconcile compares the events of a producer with the records of a consumer.
//
// The two databases share no snapshot, and the broker between them is not read. A check therefore
// reads in the direction in which events move, so that a moving event is met at least once:
//
//	producer's outbox ──► its history ──► consumer's inbox ──► the outbox of "postrider consume"
//
// It keeps a small record of each selected event, and marks there what the consumer knows. The
// function in verdict.go turns these facts into the verdict. A [Watch] applies the same function
// to each new event.
package reconcile

import (
	"context"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/dbapi"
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
	// Function is the inbox of the SQL function that the queue delivers to, if that is known, and
	// FunctionName the consumer's name there. Only this inbox can then say that an event is applied.
	Function     dbapi.InboxReader
	FunctionName string
}

// Options select the events, and say how to judge them.
type Options struct {
	// Since and Until select the events that were in the outbox at some time of this period. Unlike
	// a range of delivery times, that still selects an event after its replay. Zero is no bound.
	Since, Until time.Time
	// Topics are patterns. Without any, all topics are selected.
	Topics []string
	// Branch selects the events of one branch, as branches.go explains.
	Branch string
	Type   string
	// Grace is how long an event may take from the broker to the consumer's database.
	Grace time.Duration
	// AssumeMissing counts an absent event as missing although the tables cannot prove it.
	AssumeMissing bool
	// Limit bounds each list of events in the report. 0 is no bound.
	Limit int
	// Progress is called before each table is read, and repeatedly while it is. It may be nil.
	Progress func(table string, rows int)

	// standing says that a [Watch] repeats the check.
	standing bool
	starts   branchStarts
}

// ConsumerError is a failure of one of the consumer's databases. Other errors are the producer's.
type ConsumerError struct{ error }

func (e ConsumerError) Unwrap() error { return e.error }

// check is the state of one comparison.
type check struct {
	Options
	producer Producer
	// began is the start by the producer's clock, to which the consumer's times are converted.
	began  time.Time
	scope  *branchScope
	events eventSet
	topics []topic
	report Report
	// rows counts the rows that were read.
	rows int

	// The remaining fields serve a [Watch].
	// readTopics are known to be read by the consumer.
	readTopics map[string]bool
	// unproven, if it is set, gets each delivered event that is neither applied nor dead.
	unproven func(operate.Event)
}

// Check compares the producer's events with the consumer's records. It only reads.
func Check(ctx context.Context, p Producer, consumer Consumer, o Options) (*Report, error) {
	c, records, err := begin(ctx, p, consumer, o)
	if err != nil {
		return nil, err
	}
	if !records.hasInbox && !records.hasQueue && !o.AssumeMissing {
		return nil, ConsumerError{records.unknownName(ctx)}
	}
	if err := c.readProducer(ctx); err != nil {
		return nil, err
	}
	if err := c.checkHistory(ctx); err != nil {
		return nil, err
	}
	if err := c.compare(ctx, records); err != nil {
		return nil, err
	}
	return &c.report, nil
}

// begin checks the options, and reads the clocks.
func begin(ctx context.Context, p Producer, consumer Consumer, o Options) (*check, *records, error) {
	switch {
	case !o.Until.IsZero() && !o.Since.Before(o.Until):
		return nil, nil, operate.Refuse("--since is the earlier time", "the range of times is empty")
	case p.Retention == 0 && p.HasHistoryTable():
		return nil, nil, operate.Refuse("set a retention for what is delivered from now on", "retention is 0s: there is no history to compare with")
	}
	c := &check{Options: o, producer: p, report: newReport(consumer.Name)}
	c.report.check, c.report.Branch = c, o.Branch
	records, err := openRecords(ctx, c, consumer)
	if err != nil {
		return nil, nil, ConsumerError{err}
	}
	if c.began, err = p.Now(ctx); err != nil {
		return nil, nil, err
	}
	if o.Since.After(c.began) {
		return nil, nil, operate.Refuse("a time without an offset is in UTC", "--since %s is in the future", stamp(o.Since))
	}
	// A change of routes after this read concerns only deliveries that a watch reads again in its next round.
	return c, records, c.readNames(ctx)
}

// compare reads all of the consumer's records, and judges the events.
func (c *check) compare(ctx context.Context, r *records) error {
	if err := r.read(ctx); err != nil {
		return ConsumerError{err}
	}
	return c.judge(ctx, r.evidence)
}

// PlanRepair returns the replay of all missing events, listed or not. It leaves out an event that
// somebody else has replayed since the check.
func (r *Report) PlanRepair(ctx context.Context) (*operate.Plan, error) {
	c := r.check
	type row struct {
		*record
		branch string
	}
	planned := map[row]bool{} // the history can hold an event twice
	step, f := c.progress("the missing events"), c.filter(c.Since)
	f.Branch = c.Branch
	return c.producer.PlanReplayOf(ctx, f, fmt.Sprintf("missing at consumer %q", r.Consumer), func(e operate.Event) bool {
		step()
		found := row{c.recordOf(e), e.Branch}
		if found.record == nil || found.verdict != missing || planned[found] {
			return false
		}
		// The record has the last delivery, which can be that of another branch.
		planned[found] = e.At.UnixMicro() == found.at || e.Branch != "" && e.At.UnixMicro() < found.at
		return planned[found]
	})
}

// pageRows is the size of a page of inbox entries, and the interval of progress reports.
const pageRows = 5000

// progress announces a table, and returns the function that counts a row of it.
func (c *check) progress(table string) (step func()) {
	rows := -1
	step = func() {
		c.rows++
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

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
