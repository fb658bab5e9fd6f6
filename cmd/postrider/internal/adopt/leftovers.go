package adopt

import (
	"slices"
	"strings"

	"github.com/postrider/postrider/store/adopted"
)

// leftovers asks about the unmapped columns that could be a part that the mapping lacks. Its
// tests are broad, because they only lead to questions.
type leftovers struct {
	*Table
	m         adopted.Mapping
	columns   []*Column
	questions Questions
}

// askAboutLeftovers returns at most one question for each missing part.
func askAboutLeftovers(t *Table, p Proposal, a Answers) Questions {
	l := &leftovers{Table: t, m: p.Mapping}
	for _, name := range t.Unused(p) {
		if !slices.Contains(a.Unused, name) {
			l.columns = append(l.columns, t.column(name))
		}
	}
	if l.m.EventID == "" {
		// Consumers would drop events that share an id.
		l.ask("Which column is the event id, by which consumers drop duplicates?", l.eventID, func(c *Column) bool { return t.unique(c.Name) })
	}
	if l.m.Key == "" {
		l.ask(keyQuestion, l.key, always)
	}
	if id := t.column(l.m.ID); l.m.OrderBy == "" && (id == nil || id.kind != kindInt) {
		l.ask("Which column gives the order of the events?", l.order, func(c *Column) bool { return !c.Nullable })
	}
	if l.m.Headers == "" && a.Headers == "" {
		// Anything but a JSON object would turn the event into a dead letter.
		l.ask("Which column holds the headers?", l.headers, func(c *Column) bool { return c.kind == kindJSON && split(c.Name).has(headerWords) })
	}
	if l.m.Type == "" {
		l.ask("Which column is the event's type? Consumers do not get a column that is left out.", l.eventType, always)
	} else if a.Type == "" && t.column(l.m.Type) != nil {
		l.ask("Is another column part of the event's type? Consumers do not get a column that is left out.", l.partOfType, always)
	}
	return l.questions
}

// ask offers each column that has a reading. A column that is not harmless comes after the
// answer that maps none.
func (l *leftovers) ask(text string, reading func(*Column) (Option, bool), harmless func(*Column) bool) {
	q, none := Question{Text: text}, option("None of these.")
	var risky []Option
	var rest []*Column
	for _, c := range l.columns {
		switch o, ok := reading(c); {
		case !ok:
			rest = append(rest, c)
			continue
		case harmless(c):
			q.Options = append(q.Options, o)
		default:
			risky = append(risky, o)
		}
		q.Seen, none.Args = append(q.Seen, l.describe(c)), append(none.Args, "--unused", c.Name)
	}
	if q.Seen != nil {
		q.Options = slices.Concat(q.Options, []Option{none}, risky)
		l.questions, l.columns = append(l.questions, q), rest
	}
}

var (
	idWords      = names("id uuid guid ulid uid identifier")
	dedupeWords  = names("idempotency idempotence idempotent dedup dedupe deduplication unique")
	subjectWords = names("aggregate entity stream partition shard group resource object")
	headerWords  = names("header headers")
)

// couldBeEventID reports whether a column may tell events apart, which a key does not.
func (t *Table) couldBeEventID(c *Column) bool {
	w := split(c.Name).without(eventWords, names("msg"))
	return is(kindUUID, kindText, kindBytes)(c) && (t.unique(c.Name) || w.only(idWords) || w.has(dedupeWords))
}

func (l *leftovers) eventID(c *Column) (Option, bool) {
	return option(c.Name+" is different for every event.", "--event-id", c.Name), l.couldBeEventID(c)
}

func (l *leftovers) key(c *Column) (Option, bool) {
	w := split(c.Name)
	named := w.has(idWords, subjectWords, names("key ref reference")) || strings.HasSuffix(plain(c.Name), "key") || strings.HasSuffix(plain(c.Name), "id")
	other := l.couldBeEventID(c) || l.role(c) != roleNone || l.isTime(c) || w.has(counterWords, names("type version trace span"))
	return keyOption(c),
		(isWord(c) || c.kind == kindBytes) && !other && (named || c.kind == kindUUID || l.searched(c) && !w.has(changeWords, kindWords))
}

var counterWords = names("seq seqno sequence serial position offset ordinal ordering sort counter index")

func (l *leftovers) order(c *Column) (Option, bool) {
	if l.isTime(c) {
		return option(c.Name+" is the time at which the row was written.", "--created-at", c.Name),
			l.m.CreatedAt == "" && (l.role(c) == roleNone || !c.Nullable)
	}
	w := split(c.Name)
	counts := w.has(counterWords) || w.without(fillers).only(names("order number no")) || w.has(subjectWords) && w.has(names("version revision"))
	// A cursor needs one order for the whole table, and these numbers may start anew for each key.
	return option(c.Name+" grows from one event to the next.", "--order-by", c.Name),
		c.kind == kindInt && (l.unique(c.Name) || counts && l.m.Sent.As != adopted.SentCursor)
}

func (l *leftovers) headers(c *Column) (Option, bool) {
	named := split(c.Name).has(headerWords, names("meta metadata attributes attrs properties props"))
	return option(c.Name+" is a JSON object of header names and values.", "--headers", c.Name),
		l.role(c) == roleNone && (c.kind == kindJSON || named && is(kindText, kindBytes)(c))
}

var (
	changeWords = names("operation op action verb change")
	kindWords   = names("type kind class name command method discriminator dtype")
	// otherFacts are what a short text says if it is not the kind of event.
	otherFacts = names("by user tenant source host trace span correlation causation version content mime encoding format " +
		"recipient email subject remark note comment description")
)

// eventType takes any text that has no other meaning, and a number only by its name.
func (l *leftovers) eventType(c *Column) (Option, bool) {
	w := split(c.Name)
	named := w.has(changeWords) || w.has(kindWords) && !w.has(otherFacts, subjectWords)
	unexplained := !w.has(idWords, otherFacts, subjectWords, payloadWords) && !l.unique(c.Name) && !l.isYesNo(c) && c.Default == "" &&
		(len(l.Sample.rows()) == 0 || l.Sample.any(isSet(c)))
	return option(c.Name+" says what has happened.", "--type", c.Name),
		l.role(c) == roleNone && !l.isTime(c) && (is(kindText, kindOther)(c) && (named || unexplained) || c.kind == kindInt && named)
}

// partOfType is for a table whose type names only what has changed, such as Team, and not how.
func (l *leftovers) partOfType(c *Column) (Option, bool) {
	_, possible := l.eventType(c)
	return option(l.m.Type+" and "+c.Name+" together say what has happened.", "--type", "{"+l.m.Type+"}.{"+c.Name+"}"),
		possible && split(c.Name).has(changeWords, names("kind")) && !split(c.Name).has(idWords, otherFacts)
}
