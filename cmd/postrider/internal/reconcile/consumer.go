package reconcile

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/dbapi"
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
	// hasFirstArrival says that the inbox still has the entry of the queue's very first row.
	hasFirstArrival bool
	// behindQueue is [facts.behindQueue].
	behindQueue bool
}

// prunable returns the records whose presence shows that the older ones of their table are kept.
func (e evidence) prunable() marks {
	if e.behindQueue {
		return claimed
	}
	return claimed | received | handled
}

// entries are the part of an inbox that has one name.
type entries struct {
	reader dbapi.InboxReader
	name   string
	// began is check.began by the clock of their database. It is read first, so a converted time
	// errs on the late side, which makes no pruned event look missing.
	began time.Time
}

func (e entries) page(ctx context.Context, p dbapi.InboxPage) ([]dbapi.InboxEntry, error) {
	p.Consumer = e.name
	page, err := e.reader.InboxEntries(ctx, p)
	if err != nil {
		return nil, fmt.Errorf("inbox: %w", err)
	}
	return page, nil
}

func (e entries) exist(ctx context.Context) (bool, error) {
	page, err := e.page(ctx, dbapi.InboxPage{Limit: 1})
	return len(page) > 0, err
}

// sampledEntries is a tenth of what the first statement of a prune covers.
const sampledEntries = 100

// oldest returns the time of an old entry that pruning has spared, or [operate.Latest]. A prune
// goes through the identities in order, so only the first ones count: one that is still running,
// or was interrupted, leaves entries further on that are older than those it has removed.
func (e entries) oldest(ctx context.Context) (time.Time, error) {
	page, err := e.page(ctx, dbapi.InboxPage{Limit: sampledEntries})
	oldest := operate.Latest
	for _, entry := range page {
		oldest = earlier(oldest, entry.At)
	}
	return oldest, err
}

// prunedEarly reports whether a prune of these entries has kept less than a day.
func (e entries) prunedEarly(ctx context.Context) (bool, error) {
	return e.hasPruneMarker(ctx, e.name)
}

// lostEntries reports whether a prune has removed any of these entries.
func (e entries) lostEntries(ctx context.Context) (bool, error) {
	return e.hasPruneMarker(ctx, e.name+inbox.LostEntries)
}

func (e entries) hasPruneMarker(ctx context.Context, marker string) (bool, error) {
	page, err := entries{reader: e.reader, name: inbox.PrunedEarly}.page(ctx, dbapi.InboxPage{Among: []string{marker}, Limit: 1})
	return len(page) > 0, err
}

// records reads a consumer's tables, and marks the events of a check.
type records struct {
	Consumer
	evidence
	check *check
	// claims say that an event is applied, and arrivals that "postrider consume" has stored it.
	claims, arrivals entries
	// hasInbox says that there are claims, and hasQueue that a "postrider consume" has the name.
	hasInbox, hasQueue bool
	// fingerprints are the times of the arrivals that may be refused messages without their ids.
	fingerprints map[string]time.Time
	// newest are the last of the records that have proven an event.
	newest receipts
}

// openRecords finds out which kind of consumer has the name.
func openRecords(ctx context.Context, c *check, consumer Consumer) (_ *records, err error) {
	r := &records{
		Consumer: consumer, check: c, evidence: evidence{reading: operate.Latest, behindQueue: consumer.Function != nil},
		claims:   entries{reader: consumer.Inbox, name: consumer.Name},
		arrivals: entries{reader: consumer.Inbox, name: IntakePrefix + consumer.Name},

		fingerprints: map[string]time.Time{},
	}
	if r.behindQueue {
		r.claims = entries{reader: consumer.Function, name: consumer.FunctionName}
	}
	if r.hasInbox, err = r.claims.exist(ctx); err != nil {
		return nil, err
	}
	if r.hasQueue, err = r.arrivals.exist(ctx); err != nil {
		return nil, err
	}
	// Asking for tables that do not exist leaves an error in the server's log.
	r.hasQueue = r.hasQueue || !(c.standing && r.hasInbox) && r.Queue.Backend.Journal().CheckVersion(ctx) == nil
	if r.arrivals.began, err = r.Inbox.Now(ctx); err != nil {
		return nil, err
	}
	if r.claims.began = r.arrivals.began; r.behindQueue {
		r.claims.began, err = r.Function.Now(ctx)
	}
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

// byProducerClock converts a time of the database that has the entries.
func (r *records) byProducerClock(of entries, t time.Time) time.Time {
	if t.Equal(operate.Latest) {
		return t
	}
	return t.Add(r.check.began.Sub(of.began))
}

// read reads each inbox before the table whose rows commit together with its entries. In the other
// order, an event that has just been dead-lettered would pass for applied.
func (r *records) read(ctx context.Context) error {
	if r.hasQueue {
		if err := r.scan(ctx, "the consumer's arrivals", r.arrivals, received); err != nil {
			return err
		}
		if err := r.readQueue(ctx); err != nil {
			return err
		}
	}
	if err := r.scan(ctx, "the consumer's inbox", r.claims, claimed); err != nil {
		return err
	}
	if !r.behindQueue { // the queue has the dead letters of a function
		if err := r.scan(ctx, "the inbox's dead letters", r.claims, inboxDead); err != nil {
			return err
		}
	}
	return r.findKeptSince(ctx)
}

// scan reads all entries of a name. Looking events up by their ids would not find the entries that
// also hold a source or a generation, which the producer's history does not always know.
func (r *records) scan(ctx context.Context, table string, of entries, mark marks) error {
	step, recent := r.check.progress(table), of.began.Add(-r.check.Grace)
	for p := (dbapi.InboxPage{Dead: mark == inboxDead, Limit: pageRows}); ; {
		page, err := of.page(ctx, p)
		if err != nil {
			return err
		}
		for _, entry := range page {
			step()
			at := r.byProducerClock(of, entry.At)
			p.After, r.lastEntry = entry.Identity, later(r.lastEntry, at)
			event := r.match(entry.Identity, mark)
			if event == nil {
				r.noteUnmatched(entry.Identity, at, mark)
				continue
			}
			// The handler behind a queue says nothing about the position in the broker.
			if entry.At.After(recent) && !event.has(arrived|unsent|producerDead) {
				r.reading = earlier(r.reading, time.UnixMicro(event.at))
			}
			r.markEntry(event, entry, mark)
		}
		if len(page) < p.Limit {
			return nil
		}
	}
}

func (r *records) noteUnmatched(entry string, at time.Time, mark marks) {
	r.lastUnmatched = later(r.lastUnmatched, at)
	if consume.IsSubstitute(entry) {
		r.lastSubstitute = later(r.lastSubstitute, at)
	} else if mark == received && len(r.fingerprints) < mostFingerprints && isDerivedID(entry) {
		r.fingerprints[entry] = at
	}
}

// mostFingerprints bounds the memory for the entries of a producer whose own ids look derived.
const mostFingerprints = 100_000

// isDerivedID reports whether an entry is a UUID of version 8, which "postrider consume" makes from a hash.
func isDerivedID(entry string) bool {
	return len(entry) == 36 && entry[14] == '8' && isUUID(entry)
}

func isUUID(id string) bool {
	_, err := outbox.ParseID(id)
	return err == nil
}

func (r *records) markEntry(event *record, entry dbapi.InboxEntry, mark marks) {
	event.marks |= mark
	switch {
	case mark == claimed:
		r.newest.entries.add(witness{identity: entry.Identity, at: entry.At})
	case mark == received && !strings.Contains(entry.Identity, " generation "):
		event.marks |= original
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
	if isUUID(id) {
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

// findKeptSince follows the scans, so that it accounts for a prune during the check. A queue knows an
// event for as long as either its inbox or its history does.
func (r *records) findKeptSince(ctx context.Context) error {
	if r.hasInbox || !r.hasQueue || r.behindQueue {
		oldest, err := r.claims.oldest(ctx)
		if err != nil {
			return err
		}
		r.keptSince = r.byProducerClock(r.claims, oldest)
		r.hasFirstArrival = false // it says nothing about a prune of the claims
	}
	var err error
	if r.prunedEarly, err = r.claims.prunedEarly(ctx); err != nil || !r.hasQueue || r.behindQueue {
		return err
	}
	oldest, err := r.arrivals.oldest(ctx)
	if err != nil {
		return err
	}
	history, err := oldestRow(ctx, r.Queue)
	if err != nil {
		return err
	}
	r.keptSince = later(r.keptSince, r.byProducerClock(r.arrivals, earlier(oldest, history)))
	if !r.prunedEarly {
		r.prunedEarly, err = r.arrivals.prunedEarly(ctx)
	}
	return err
}
