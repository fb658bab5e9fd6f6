package rebuild

import (
	"cmp"
	"context"
	"crypto/sha256"
	"maps"
	"strings"
	"time"
	"unique"

	"github.com/dustin/go-humanize/english"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/receive/attempt"
	"github.com/postrider/postrider/internal/receive/rebuilding"
	"github.com/postrider/postrider/outbox/inbox"
)

// Origin has the events that a consumer has received.
type Origin interface {
	// Scan visits each copy of each event that is still kept.
	Scan(ctx context.Context, visit func(Event) error) error
	// Erased returns a test for the entries whose events an operator has erased from the origin.
	Erased(ctx context.Context) (func(entry string) bool, error)
}

// Store is where a copy of an event is kept.
type Store int

// The stores.
const (
	Broker Store = iota
	History
)

// Event is one copy of an event in an [Origin].
type Event struct {
	// Forms has the event under each id that an inbox can have for it. The first that it has applies.
	Forms []rebuilding.Item
	Store Store
	// Rank orders the copies of a Sequence, as they first arrived. It is zero for a producer's replay,
	// and for any other copy whose place says nothing.
	Sequence string
	Rank     Rank
	// Time is when the broker or the consumer got the copy.
	Time time.Time
	// Waiting says that the handler may yet get the event.
	Waiting bool
	// Trimmed says that the broker has removed older messages.
	Trimmed bool
}

// Preview says what a rebuild would do.
type Preview struct {
	// Listed counts the events that come again, and Bytes their payloads. FromHistory of them are no
	// longer in the broker.
	Listed, FromHistory int
	Bytes               int64
	// Added counts the listed events that the inbox lacks, and that have one of [Job].AddTypes.
	Added int
	// These count the entries whose events stay out.
	Erased, Dead, Missing int
	// NeverApplied counts by type the origin's events that the inbox lacks and that no longer wait.
	NeverApplied map[string]int
}

// Preview changes nothing. It returns the refusal that [Job.Run] would.
func (j *Job) Preview(ctx context.Context) (Preview, error) {
	p, err := j.survey(ctx, nil, true)
	if err != nil {
		return Preview{}, withOutcome(err, nothingChanged)
	}
	return p.Preview, nil
}

// digest stands for an id or a key, so that an entry needs the same memory whatever their lengths.
type digest [16]byte

func digestOf(text string) digest {
	sum := sha256.Sum256([]byte(text))
	return digest(sum[:16])
}

// fate is what a rebuild does with an entry.
type fate uint8

const (
	missing fate = iota // until its event is found
	listed
	erased
	dead
	// marker is a Go consumer's note about another entry.
	marker
)

// keepsEntry reports whether the entry stays in the inbox, so that its event is never applied.
func (f fate) keepsEntry() bool { return f != missing && f != listed }

// An entry is all that stays in memory of an event. It has no pointers, so the collector passes it.
type entry struct {
	at     int64 // in nanoseconds since 1970
	place  int64
	bytes  int64
	copies [2]sighting // by Store
	fate   fate
	// trimmed says that the broker has removed messages before the entry's.
	trimmed, copied bool
	// added says that the inbox lacks the entry, and waiting that the handler may yet get its event.
	added, waiting, keyed bool
}

// plan has the entries of the inbox at one time, each with its place in the list.
type plan struct {
	Preview
	entries   map[digest]*entry
	erasures  rebuilding.Erasures
	doubts    rebuilding.Doubts
	additions additions
	// unmatched has the events without an entry.
	unmatched map[digest]unmatchedEvent
}

type unmatchedEvent struct {
	eventType unique.Handle[string]
	waiting   bool
}

// survey finds the event of each entry, except those that an earlier plan has left out. whole says
// that the inbox should still have all that the handler has ever applied.
func (j *Job) survey(ctx context.Context, earlier map[digest]fate, whole bool) (*plan, error) {
	p := &plan{entries: map[digest]*entry{}, unmatched: map[digest]unmatchedEvent{}}
	p.doubts.Kept = j.KeepTopics
	if err := j.readInbox(ctx, p); err != nil {
		return nil, err
	}
	if whole && len(p.entries) == 0 { // the handler's real inbox would skip every event
		return nil, operate.Refuse("name the handler's inbox with --handler and --consumer-database", "the inbox has no entry of %q", j.Handler)
	}
	if whole {
		p.additions.types = j.AddTypes
	}
	maps.DeleteFunc(p.entries, func(id digest, _ *entry) bool { return earlier[id].keepsEntry() })
	var err error
	if p.erasures, err = j.Tables.Erasures(ctx); err != nil || len(p.entries) == 0 {
		return p, err
	}
	if err := j.Origin.Scan(ctx, func(e Event) error { p.note(e); return nil }); err != nil {
		return nil, err
	}
	if err := cmp.Or(refuseIfInDoubt(p.doubts), p.placeAdditions()); err != nil {
		return nil, err
	}
	list := p.count()
	order(list)
	if j.AcceptMissing {
		return p, nil
	}
	return p, j.checkComplete(ctx, p, list, whole)
}

func refuseIfInDoubt(doubts rebuilding.Doubts) error {
	if refusal := doubts.Refusal(); refusal != "" {
		return operate.Refuse(rebuilding.DoubtsHint, "%s", refusal)
	}
	return nil
}

func (j *Job) readInbox(ctx context.Context, p *plan) error {
	isErased, err := j.Origin.Erased(ctx)
	if err != nil {
		return err
	}
	p.additions.wasErased = isErased
	err = j.eachPage(ctx, false, func(page []dbapi.InboxEntry) error {
		for _, stored := range page {
			e := &entry{at: stored.At.UnixNano()}
			p.entries[digestOf(stored.Identity)] = e
			former, inherited := strings.CutSuffix(stored.Identity, attempt.InheritedMark)
			switch heir := p.entries[digestOf(former)]; { // an id comes before those that it begins
			case inherited && heir != nil:
				e.fate, heir.fate = marker, marker
			case isErased(stored.Identity):
				e.fate = erased
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return j.eachPage(ctx, true, func(page []dbapi.InboxEntry) error {
		for _, letter := range page {
			if e := p.entries[digestOf(letter.Identity)]; e != nil {
				e.fate = dead
			}
		}
		return nil
	})
}

// match returns the form of an event that has an entry, or nil for the entry.
func (p *plan) match(event Event) (rebuilding.Item, *entry) {
	for _, form := range event.Forms {
		if e := p.entries[digestOf(form.ID)]; e != nil {
			return form, e
		}
	}
	return event.Forms[len(event.Forms)-1], nil
}

func (p *plan) note(event Event) {
	item, e := p.match(event)
	if e == nil {
		e = p.add(event)
	} else if !e.added {
		p.additions.learn(event, item)
	}
	switch {
	case e == nil:
		id := digestOf(item.ID)
		p.unmatched[id] = unmatchedEvent{unique.Make(item.Type), event.Waiting || p.unmatched[id].waiting}
		p.additions.notePassed(id, event)
		return
	case e.fate != missing:
	case p.erasures.Cover(item, time.Unix(0, e.at)):
		e.fate = erased
	default:
		e.fate, e.bytes = listed, int64(len(item.Message.Payload))
		p.doubts.Note(p.erasures, item, time.Unix(0, e.at))
	}
	e.trimmed, e.waiting = e.trimmed || event.Trimmed, e.waiting || event.Waiting
	if s := &e.copies[event.Store]; !e.added || s.rank == (Rank{}) { // an added event has no time, so its first copy must decide
		s.add(event, item.Key)
	}
}

// count completes the preview, and returns the entries of the list.
func (p *plan) count() (list []*entry) {
	for _, e := range p.entries {
		switch e.fate {
		case listed:
			list, p.Bytes = append(list, e), p.Bytes+e.bytes
			if !e.copies[Broker].seen {
				p.FromHistory++
			}
			if e.added {
				p.Added++
			}
		case missing:
			p.Missing++
		case erased:
			p.Erased++
		case dead:
			p.Dead++
		case marker:
		}
	}
	p.Listed, p.NeverApplied = len(list), map[string]int{}
	for _, e := range p.unmatched {
		if !e.waiting {
			p.NeverApplied[e.eventType.Value()]++
		}
	}
	p.unmatched = nil
	return list
}

const missingHint = "restore the read model from a snapshot, or add --accept-missing to rebuild it from the events that are left"

// checkComplete refuses a list that may lack events of the read model. The entries alone prove
// nothing, because the oldest may have been pruned.
func (j *Job) checkComplete(ctx context.Context, p *plan, list []*entry, whole bool) error {
	if p.Missing > 0 {
		return operate.Refuse(missingHint, "neither the broker nor the history has %d of the %s that %q has applied",
			p.Missing, english.Plural(p.Missing+p.Listed, "event", ""), j.Handler)
	}
	if !whole {
		return nil
	}
	marks, err := j.Inbox.InboxEntries(ctx, dbapi.InboxPage{Consumer: inbox.PrunedEarly, Among: []string{j.Handler, j.Handler + inbox.LostEntries}, Limit: 1})
	switch {
	case err != nil:
		return err
	case len(marks) > 0:
		return operate.Refuse(missingHint, "the inbox of %q was pruned, so it no longer lists all events of the read model", j.Handler)
	case len(list) > 0 && list[0].trimmed && !list[0].copies[History].seen:
		return operate.Refuse("if the inbox was never pruned, nothing is missing: add --accept-missing",
			"the broker has removed messages before the oldest event in the inbox of %q", j.Handler)
	}
	return nil
}
