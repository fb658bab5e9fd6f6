package reconcile

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/internal/dbapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

// IntakePrefix begins the name under which "postrider consume" records arrivals in the inbox.
const IntakePrefix = "consume:"

// evidence is what the consumer's records say about absent events. Its times are by the producer's clock.
type evidence struct {
	// keptSince is a time from which on no record was pruned. It is [operate.Latest] if there is no record.
	keptSince time.Time
	// reading is the oldest delivery that has arrived within the grace period, or [operate.Latest].
	reading time.Time
	// lastEntry is the time of the newest inbox entry, and lastUnmatched that of the newest which
	// belongs to no selected event.
	lastEntry, lastUnmatched time.Time
	// lastSubstitute is the time of the newest unmatched entry that lacks its producer's id.
	lastSubstitute time.Time
	// prunedEarly says that a prune has kept less than a day.
	prunedEarly bool
}

// records reads a consumer's tables, and marks the events of a check.
type records struct {
	Consumer
	evidence
	check *check
	// hasInbox says that there are entries under the plain name, and hasQueue that a
	// "postrider consume" has the name.
	hasInbox, hasQueue bool
	// began is check.began by the consumer's clock. It is read first, so a converted time errs
	// on the late side, which makes no pruned event look missing.
	began time.Time
}

// openRecords finds out which kind of consumer has the name, and refuses a name without any trace.
func openRecords(ctx context.Context, c *check, consumer Consumer) (*records, error) {
	r := &records{Consumer: consumer, check: c, evidence: evidence{reading: operate.Latest}}
	own, err := r.page(ctx, dbapi.InboxPage{Consumer: r.Name, Limit: 1})
	if err != nil {
		return nil, err
	}
	intake, err := r.page(ctx, dbapi.InboxPage{Consumer: IntakePrefix + r.Name, Limit: 1})
	if err != nil {
		return nil, err
	}
	r.hasInbox, r.hasQueue = len(own) > 0, len(intake) > 0 || r.Queue.Backend.Journal().CheckVersion(ctx) == nil
	if !r.hasInbox && !r.hasQueue && !c.AssumeMissing {
		return nil, r.unknownName(ctx)
	}
	r.began, err = r.Inbox.Now(ctx)
	return r, err
}

// mostNames bounds the consumers that an error lists.
const mostNames = 20

func (r *records) unknownName(ctx context.Context) (err error) {
	var names []string
	for name := ""; len(names) < mostNames; {
		if name, err = r.Inbox.NextInboxConsumer(ctx, name); err != nil {
			return fmt.Errorf("inbox: %w", err)
		}
		if name == "" {
			break
		}
		if name != inbox.PrunedEarly {
			names = append(names, strconv.Quote(strings.TrimPrefix(name, IntakePrefix)))
		}
	}
	hint := "the inbox is empty, so check --consumer-database"
	if slices.Sort(names); len(names) > 0 {
		hint = "the inbox has " + strings.Join(slices.Compact(names), ", ")
	}
	return operate.Refuse(hint+"; if the consumer has really applied nothing, add --assume-missing", "the inbox has no entry of consumer %q", r.Name)
}

func (r *records) page(ctx context.Context, p dbapi.InboxPage) ([]dbapi.InboxEntry, error) {
	entries, err := r.Inbox.InboxEntries(ctx, p)
	if err != nil {
		return nil, fmt.Errorf("inbox: %w", err)
	}
	return entries, nil
}

func (r *records) byProducerClock(t time.Time) time.Time { return t.Add(r.check.began.Sub(r.began)) }

// read reads each inbox before the table whose rows commit together with its entries. In the other
// order, an event that has just been queued or dead-lettered would pass for applied.
func (r *records) read(ctx context.Context) error {
	if r.hasQueue {
		if err := r.scan(ctx, "the consumer's arrivals", dbapi.InboxPage{Consumer: IntakePrefix + r.Name}, received); err != nil {
			return err
		}
		if err := r.readQueue(ctx); err != nil {
			return err
		}
	}
	if err := r.scan(ctx, "the consumer's inbox", dbapi.InboxPage{Consumer: r.Name}, claimed); err != nil {
		return err
	}
	if err := r.scan(ctx, "the inbox's dead letters", dbapi.InboxPage{Consumer: r.Name, Dead: true}, inboxDead); err != nil {
		return err
	}
	if err := r.findKeptSince(ctx); err != nil {
		return err
	}
	pruned, err := r.page(ctx, dbapi.InboxPage{Consumer: inbox.PrunedEarly, Limit: pageRows})
	r.prunedEarly = len(pruned) == pageRows ||
		slices.ContainsFunc(pruned, func(e dbapi.InboxEntry) bool { return e.Identity == r.Name || e.Identity == IntakePrefix+r.Name })
	return err
}

// scan reads all entries of a name. Looking events up by their ids would not find the entries that
// also hold a source or a generation, which the producer's history does not always know.
func (r *records) scan(ctx context.Context, table string, p dbapi.InboxPage, mark marks) error {
	step, recent := r.check.progress(table), r.began.Add(-r.check.Grace)
	for p.Limit = pageRows; ; {
		entries, err := r.page(ctx, p)
		if err != nil {
			return err
		}
		for _, entry := range entries {
			step()
			at := r.byProducerClock(entry.At)
			p.After, r.lastEntry = entry.Identity, later(r.lastEntry, at)
			event := r.match(entry.Identity, mark)
			if event == nil {
				r.lastUnmatched = later(r.lastUnmatched, at)
				if consume.IsSubstitute(entry.Identity) {
					r.lastSubstitute = later(r.lastSubstitute, at)
				}
				continue
			}
			// The handler behind a queue says nothing about the position in the broker.
			if entry.At.After(recent) && !event.has(arrived|unsent|producerDead) {
				r.reading = earlier(r.reading, time.UnixMicro(event.at))
			}
			event.marks |= mark
		}
		if len(entries) < p.Limit {
			return nil
		}
	}
}

// match returns the event that an inbox entry stands for, or nil. An entry is an id, or a source,
// a space and an id. An id that is no UUID is unique only within its source.
func (r *records) match(entry string, mark marks) *record {
	var source, id string
	if mark == received {
		source, id = consume.ParseInboxID(entry)
	} else if event := r.find(entry); event != nil {
		return event
	} else {
		source, id = r.cutSource(entry)
	}
	event := r.find(id)
	if event == nil || slices.Contains(r.check.producer.Sources, source) || !consume.NamesProducer(source) {
		return event
	}
	if _, err := outbox.ParseID(id); err == nil {
		return event
	}
	event.marks |= otherSource
	return nil
}

// cutSource tries the producer's sources first, because they can contain spaces.
func (r *records) cutSource(entry string) (source, id string) {
	for _, source := range r.check.producer.Sources {
		if id, ok := strings.CutPrefix(entry, source+" "); ok {
			return source, id
		}
	}
	source, id, _ = strings.Cut(entry, " ")
	return source, id
}

func (r *records) find(id string) *record {
	if id == "" {
		return nil
	}
	return r.check.events.find(consume.RowEventID(id))
}

// markRow marks the event of a row of the queue. The row's id does not include the source.
func (r *records) markRow(id string, mark marks) {
	if event := r.find(id); event != nil && (event.has(received) || !event.has(otherSource)) {
		event.marks |= mark
	}
}

// clockMargin is how far the clock of a writer may be ahead of its database's.
const clockMargin = 10 * time.Minute

// readQueue reads the tables of "postrider consume". Events move both ways between the outbox and
// the dead letters, so those are read twice.
func (r *records) readQueue(ctx context.Context) error {
	read := func(state operate.State, since time.Time, mark marks) error {
		return r.check.walk(ctx, "consumer", r.Queue, state, operate.Filter{Since: since}, func(e operate.Event) { r.markRow(e.Identity, mark) })
	}
	for _, table := range []struct {
		state operate.State
		mark  marks
	}{{operate.Dead, queueDead}, {operate.Pending, queued}, {operate.Dead, queueDead}} {
		if err := read(table.state, time.Time{}, table.mark); err != nil {
			return err
		}
	}
	since := r.check.began
	for _, t := range r.check.topics {
		since = earlier(since, t.earliest)
	}
	if r.DeadRetention > 0 && r.check.began.Sub(since) > r.DeadRetention {
		r.check.report.doubt("discarded", "some events are older than the consumer's dead_retention: a dead letter that has expired counts as applied")
	}
	if since = since.Add(r.began.Sub(r.check.began) - clockMargin); !operate.Plausible(since) {
		since = time.Time{}
	}
	if err := r.readDiscarded(ctx, since); err != nil {
		return err
	}
	for event := range r.check.events.all() {
		if event.byMarks() != applied { // the history may have another copy, or outlast the inbox entry
			return read(operate.Delivered, since, handled)
		}
	}
	return nil
}

// readDiscarded finds the dead letters that an operator has removed, which would pass for applied.
func (r *records) readDiscarded(ctx context.Context, since time.Time) error {
	discards, err := operationsSince(ctx, r.Queue, operate.Discard, since)
	for _, op := range discards {
		for after, passed := int64(0), op.Done+op.Missed; after < passed; after += pageRows {
			items, err := r.Queue.Backend.Journal().Items(ctx, op.ID, after, min(after+pageRows, passed))
			if err != nil {
				return fmt.Errorf("events of operation %d: %w", op.ID, err)
			}
			if len(items) == 0 {
				r.check.report.doubt("discarded", "the consumer's operation %d has discarded dead letters, and no longer lists them: they count as applied", op.ID)
				break
			}
			for _, item := range items {
				if !item.Missed {
					r.markRow(item.Identity, queueDead)
				}
			}
		}
	}
	return err
}

// findKeptSince follows the scans, so that it accounts for a prune during the check. A queue knows an
// event for as long as either its inbox or its history does.
func (r *records) findKeptSince(ctx context.Context) (err error) {
	if r.hasInbox || !r.hasQueue {
		r.keptSince, err = r.oldestEntry(ctx, r.Name)
	}
	if err != nil || !r.hasQueue {
		return err
	}
	oldest, err := r.oldestEntry(ctx, IntakePrefix+r.Name)
	if err != nil {
		return err
	}
	history, _, err := r.Queue.Events(ctx, operate.Delivered, operate.Filter{}, "", 1)
	if len(history) > 0 {
		oldest = earlier(oldest, r.byProducerClock(history[0].At))
	}
	r.keptSince = later(r.keptSince, oldest)
	return err
}

// sampledEntries is a tenth of what the first statement of a prune covers.
const sampledEntries = 100

// oldestEntry returns the time of an old entry that pruning has spared. A prune goes through the
// identities in order, so only the first ones count: one that is still running, or was
// interrupted, leaves entries further on that are older than those it has removed.
func (r *records) oldestEntry(ctx context.Context, name string) (time.Time, error) {
	entries, err := r.page(ctx, dbapi.InboxPage{Consumer: name, Limit: sampledEntries})
	oldest := operate.Latest
	for _, entry := range entries {
		oldest = earlier(oldest, r.byProducerClock(entry.At))
	}
	return oldest, err
}
