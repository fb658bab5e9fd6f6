package reconcile

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox/inbox"
)

func TestDecide_NeedsEvidenceForEachCombinationOfFacts(t *testing.T) {
	t.Parallel()
	var f facts
	flags := []*bool{&f.behindQueue, &f.gone, &f.young, &f.inBacklog, &f.searched, &f.retained, &f.topicUnread, &f.substitutes, &f.idle, &f.assumeMissing}
	for f.marks = 0; f.marks < blocked<<1; f.marks++ {
		for bits := range 1 << len(flags) {
			for i, flag := range flags {
				*flag = bits>>i&1 == 1
			}
			recorded := f.has(claimed) || f.has(handled) && !f.behindQueue
			doubt := !f.retained || f.topicUnread || f.substitutes || f.has(otherSource)
			v, why := decide(f)
			switch {
			case (v == applied) != (recorded && !f.has(inboxDead)),
				v == dead && !f.has(inboxDead|queueDead|producerDead),
				v == missing && (!f.searched || f.young || f.gone || doubt && !f.assumeMissing || f.has(received) && !f.behindQueue),
				v == unknown && explanations[why].code == "",
				v == undecided:
				t.Fatalf("%+v gives the verdict %d for the reason %d", f, v, why)
			}
		}
	}
}

// history plays random changes on real tables, and knows what has really become of each event.
type history struct {
	*fixture
	kind   string
	random *rand.Rand
	// written has the time of each event by its number.
	written []time.Time
	// inBroker are delivered, and not read yet.
	inBroker []int
	// applied have their effect, and failed have been dead letters.
	applied, failed map[int]bool
	backup          map[int]bool
}

func (h *history) numbers(query string) (events []int) {
	rows, err := h.db.QueryContext(h.Context(), "SELECT CAST(substr(event_id, 25) AS INTEGER) FROM "+query)
	testutil.Must(h, err)
	defer rows.Close()
	for rows.Next() {
		var n int
		testutil.Must(h, rows.Scan(&n))
		events = append(events, n)
	}
	testutil.Must(h, rows.Err())
	return events
}

func (h *history) pass(most time.Duration) {
	h.now = h.now.Add(time.Millisecond + time.Duration(h.random.Int64N(int64(most))).Truncate(time.Millisecond))
}

func (h *history) produce() {
	for range 1 + h.random.IntN(3) {
		h.write(ofProducer, "orders", 0, len(h.written))
		h.written = append(h.written, h.now)
	}
}

func (h *history) relay() {
	h.inBroker = append(h.inBroker, h.numbers("outbox")...)
	h.settle(ofProducer, 0)
}

// consume reads the broker, which loses some events, for a handler that refuses some.
func (h *history) consume() {
	for _, n := range h.inBroker {
		h.pass(time.Second)
		switch fate := h.random.IntN(10); {
		case fate == 0:
		case h.kind == library && h.failed[n]: // its entry makes it a repeat
		case fate > 1 || h.applied[n]:
			h.handle(h.kind, 0, n)
			h.applied[n] = true
		case h.kind == library:
			h.apply(0, n)
			h.exec("INSERT INTO inbox_dead (consumer, identity, topic, class, cause, died_at) VALUES ('billing', ?, 'orders', 'rejected', 'no', ?)", id(n), h.ago(0))
			h.failed[n] = true
		default:
			h.receive(0, n)
			h.fail(ofConsumer)
			h.failed[n] = true
		}
	}
	h.inBroker = nil
}

func (h *history) replay() {
	if events := h.numbers("outbox_delivered"); len(events) > 0 {
		h.act(h.producer.Outbox, operate.Replay, operate.Filter{}, events[h.random.IntN(len(events))])
	}
}

// restorable are the tables of the database that has the effects, with the rows that belong to it.
func (h *history) restorable() map[string]string {
	switch h.kind {
	case function:
		return map[string]string{"inbox": "'function' IN (consumer, identity)"}
	case handler:
		return map[string]string{"inbox": "1", ofConsumer + "_delivered": "1", ofConsumer + "_dead": "1"}
	}
	return map[string]string{"inbox": "1", "inbox_dead": "1"}
}

func (h *history) backUpOrRestore() {
	for table, rows := range h.restorable() {
		if h.backup == nil {
			h.exec(fmt.Sprintf("CREATE TABLE %s_backup AS SELECT * FROM %[1]s WHERE %s", table, rows))
		} else {
			h.exec(fmt.Sprintf("DELETE FROM %s WHERE %s; INSERT INTO %[1]s SELECT * FROM %[1]s_backup; DROP TABLE %[1]s_backup", table, rows))
		}
	}
	if h.backup == nil {
		h.backup = maps.Clone(h.applied)
	} else {
		h.applied, h.backup = h.backup, nil
	}
}

func (h *history) pruneInbox() {
	names := map[string][]string{library: {"billing"}, handler: {"consume:billing"}, function: {"consume:billing", function}}[h.kind]
	name := names[h.random.IntN(len(names))]
	h.entry(inbox.PrunedEarly, name, 0)
	h.exec("DELETE FROM inbox WHERE consumer = ? AND applied_at < ?", name, h.ago(time.Duration(h.random.IntN(8))*time.Hour))
}

func (h *history) expire() {
	h.exec("DELETE FROM outbox_delivered WHERE delivered_at < ?", h.ago(day))
	if h.kind != library {
		h.exec("DELETE FROM "+ofConsumer+"_dead WHERE died_at < ?", h.ago(time.Hour))
		h.exec("DELETE FROM "+ofConsumer+"_delivered WHERE delivered_at < ?", h.ago(time.Duration(1+h.random.IntN(30))*time.Hour))
	}
}

func (h *history) step() {
	flow := func() { h.produce(); h.pass(time.Second); h.relay(); h.consume() }
	steps := []func(){flow, flow, flow, flow, h.produce, h.relay, h.consume, h.replay, h.backUpOrRestore, h.backUpOrRestore, h.pruneInbox, h.expire}
	steps[h.random.IntN(len(steps))]()
	h.pass([]time.Duration{time.Minute, 4 * time.Hour}[h.random.IntN(2)])
}

// compare fails for a verdict that contradicts the truth, and adds the verdicts to a tally.
func (h *history) compare(w *Watch, tally *Counts) {
	c, records, err := begin(h.Context(), h.producer, h.consumer, h.Options)
	testutil.Must(h, err)
	testutil.Must(h, c.readProducer(h.Context()))
	testutil.Must(h, c.compare(h.Context(), records))
	if c.report.Unknown > 0 && (c.report.Conclusive || len(c.report.Notes) == 0) {
		h.Fatalf("unknown events pass in silence: %+v", c.report)
	}
	standing := h.round(w)
	for n, written := range h.written {
		if r := c.events.find(consume.RowEventID(id(n))); r != nil {
			if tally.add(r.verdict); r.verdict == applied && !h.applied[n] || r.verdict == missing && h.applied[n] {
				h.Fatalf("event %d has the verdict %d, and applied is %t", n, r.verdict, h.applied[n])
			}
		}
		if written.Before(standing.ProvenUntil) && !h.applied[n] && !h.failed[n] {
			h.Fatalf("event %d of %v is not applied, and all is proven until %v", n, written, standing.ProvenUntil)
		}
		if t := w.ledger.events[consume.RowEventID(id(n))]; t != nil && t.alarm == missing && h.applied[n] {
			h.Fatalf("the watch calls event %d missing, which is applied", n)
		}
	}
}

func TestVerdicts_NeverContradictASeededHistory(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			var tally Counts
			tallies := make([]Counts, tier.Scale(3, 100))
			t.Cleanup(func() {
				for _, one := range tallies {
					tally.Applied, tally.Missing, tally.Unknown, tally.Dead = tally.Applied+one.Applied, tally.Missing+one.Missing, tally.Unknown+one.Unknown, tally.Dead+one.Dead
				}
				if min(tally.Applied, tally.Missing, tally.Unknown, tally.Dead) == 0 {
					t.Errorf("the histories have only given %+v", tally)
				}
			})
			for seed := range tallies {
				t.Run(fmt.Sprint(seed), func(t *testing.T) {
					h := &history{
						fixture: newFixture(t).ofKind(kind).simulated(), kind: kind, random: rand.New(rand.NewPCG(uint64(seed), 0)),
						applied: map[int]bool{}, failed: map[int]bool{},
					}
					w := h.watch()
					for range 40 {
						h.step()
						h.compare(w, &tallies[seed])
					}
				})
			}
		})
	}
}
