package reconcile

import (
	"context"
	"log/slog"
	"time"

	"github.com/postrider/postrider/internal/operate"
)

const (
	// searchRate is the number of rows a second that the searches of a watch read on average.
	searchRate = 1000
	// An event that a search has judged is searched for again at a tenth of that rate, and at most
	// once in searchAgain. Its record may have a form that no lookup finds.
	searchAgain = 5 * time.Minute
)

// searcher decides when a watch searches, and keeps what its searches have learned.
type searcher struct {
	log *slog.Logger
	// next and nextAgain are the turns for new events and for judged ones, by the producer's clock.
	next, nextAgain time.Time
	// begins is the first delivery that the proof covers. It is zero before the first search.
	begins     time.Time
	readTopics map[string]bool
	// untracked counts the events for which the ledger had no room.
	untracked Counts
}

// search is a [Check] whose verdicts go into a ledger.
type search struct {
	ledger     *ledger
	options    Options
	readTopics map[string]bool
	debt       debt
	first      bool

	check   *check
	gaps    []string
	records *records
	// left is the debt that remains, and untracked counts its events.
	left      debt
	untracked Counts
	// raised are the events that have become missing or unknown.
	raised []*tracked
}

// plan returns the search that is due, or nil.
func (s *searcher) plan(l *ledger, d debt, round *check) *search {
	again := !round.began.Before(s.nextAgain)
	since := earlier(d.since, l.oldest(func(t *tracked) bool { return t.verdict == unknown && (t.alarm == undecided || again) }))
	if round.began.Before(s.next) || since.Equal(operate.Latest) {
		return nil
	}
	// The events that have just arrived show how far the consumer has read.
	since = earlier(since, l.oldest(func(t *tracked) bool { return t.arrived && t.alarm == undecided }))
	o := round.Options
	if operate.Plausible(since) {
		o.Since = later(o.Since, earlier(since, round.began))
	}
	if !o.Until.IsZero() && !o.Since.Before(o.Until) {
		o.Since = o.Until.Add(-time.Millisecond)
	}
	o.Limit = 1
	return &search{ledger: l, options: o, readTopics: s.readTopics, debt: d, first: s.begins.IsZero(), left: noDebt}
}

func (s *search) run(ctx context.Context, p Producer, consumer Consumer) error {
	c, records, err := begin(ctx, p, consumer, s.options)
	if err != nil {
		return err
	}
	s.check, s.records, c.readTopics, c.unproven = c, records, s.readTopics, s.track
	if err := c.readProducer(ctx); err != nil {
		return err
	}
	if err := c.requireNewEvents(); err != nil {
		return err
	}
	if s.debt.exists() {
		since := s.debt.since
		if since.IsZero() {
			since = c.keptSince()
		}
		if s.gaps, err = c.findGaps(ctx, since); err != nil {
			return err
		}
	}
	if err := c.compare(ctx, records); err != nil {
		return err
	}
	s.adoptVerdicts()
	s.findDebt()
	return nil
}

// track adds an unproven event of the debt to the ledger. The others outside it were proven before.
func (s *search) track(e operate.Event) {
	if s.ledger.find(e) == nil && !e.At.Before(s.debt.since) && !s.ledger.meet(e, s.debt.holds) {
		s.left.add(e.At, written(e))
	}
}

func (s *search) adoptVerdicts() {
	for id, t := range s.ledger.events {
		before := t.alarm
		switch r := s.check.events.find(id); {
		case t.verdict == applied:
		case r != nil:
			if r.has(unsent) {
				t.delivered = time.Time{}
			} else {
				t.delivered = time.UnixMicro(r.at)
			}
			t.marks, t.arrived = r.marks&^reread, t.arrived || r.has(arrived)
			t.judge(r.verdict, r.why)
		case t.verdict == unknown && t.alarm == undecided:
			t.judge(decide(facts{gone: true}))
		}
		if t.alarm != before && t.alarm != undecided {
			s.raised = append(s.raised, t)
		}
	}
}

// findDebt accounts for the unproven events that the ledger lacks.
func (s *search) findDebt() {
	for r := range s.check.events.all() {
		at := time.UnixMicro(r.at)
		switch {
		case r.verdict.final() || s.ledger.events[r.id] != nil || !s.debt.exists():
		case r.has(unsent):
			if s.ledger.lacksPending { // otherwise it is new, and the next round meets it
				s.left.add(s.check.began.Add(-overlap), at)
			}
		case at.Before(s.debt.since):
		case r.why == moved && len(s.ledger.events) < s.ledger.most: // only its record is left
			s.ledger.events[r.id] = &tracked{identity: r.id.String(), written: at, first: at, delivered: at, verdict: unknown, why: moved, alarm: unknown}
		default:
			s.left.add(at, at)
			s.untracked.add(r.verdict)
		}
	}
}

// finish takes the results of a search, and sets the next turns.
func (s *searcher) finish(done *search, limit int) {
	c := done.check
	wait := time.Duration(c.rows) * time.Second / searchRate
	s.next, s.nextAgain, s.untracked = c.began.Add(wait), c.began.Add(max(10*wait, searchAgain)), done.untracked
	for _, t := range c.topics {
		s.readTopics[t.Topic] = s.readTopics[t.Topic] || t.read
	}
	if done.first {
		s.begins = c.began
		for r := range c.events.all() {
			if !r.has(unsent | producerDead) {
				s.begins = earlier(s.begins, time.UnixMicro(r.at))
			}
		}
	}
	for i, t := range done.raised {
		if i == limit && limit > 0 {
			break
		}
		if t.alarm == missing {
			s.log.Error("event missing", "event", t.identity, "topic", t.topic, "delivered", t.delivered)
		} else {
			s.log.Warn("event unknown", "event", t.identity, "topic", t.topic, "delivered", t.delivered, "code", explanations[t.why].code)
		}
	}
}
