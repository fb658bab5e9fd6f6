package consume

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/protocol/property"
	"github.com/postrider/postrider/wire"
)

// # Repeats
//
// The id of a CloudEvent, and one that id_from names, is unique by its producer's word. The id that
// a plain message carries may also name an entity, so equal ids prove a repeat only for as long as
// no two different messages have had that id. The inbox therefore holds evidence beside the claim
// of such a message, and [evidence.judge] reads it:
//
//	the same position again                            a redelivery, which is dropped
//	a claim that is free                               a new message, which takes the claim
//	the only content that its id has ever had          a copy: dropped for a UUID, and else delivered
//	                                                   under the same id, for the handler's inbox to decide
//	any other message whose claim is taken             a distinct one, whose id comes from its position
//
// So a message keeps the id of [plainID] unless another message has that id already. A claim
// without evidence is from an older version, and the first message that meets it counts as its copy.
// Its own message has no entry for its place, so one that a rewind reads again always keeps the claim.
//
// Pruning frees claims that the handler's inbox may still hold. An id that has needed the last rule
// is therefore recorded under [Config.reusedOwner], which is not pruned, and takes no claim again.

// reusedOwner is the name in the inbox of the ids that are known to name entities. Two messages with one
// id and different contents do not normally put it there, because their digests already tell them apart.
// After a prune, the handler's inbox can therefore still skip a new message that equals the first.
func (c *Config) reusedOwner() string { return "reused:" + c.Name }

// verdict is what the inbox says about a message.
type verdict int

const (
	// byClaim stores the message under its own id, unless the inbox has that.
	byClaim verdict = iota
	// copied is byClaim for a message that equals an earlier one, at another or an unknown position.
	copied
	// doubted stores the message under its own id, although the inbox has that.
	doubted
	// distinct stores the message under an id of its position, unless the inbox has that.
	distinct
)

// evidence names the inbox entries about a message whose id may not be unique. Each has the form
// of a claim, so that [ParseInboxID] finds the message's id in it.
type evidence struct {
	claim      string // under the message's own id
	occurrence string // under the id of its position
	source     string // that goes with occurrence
	judged     string // says that claim has its evidence
	inherited  string // says that claim was taken without it, by an older version
	content    string // says that the message with claim had this content
	place      string // says that the message at this position has claim; "" without a position
	seen       string // says that some message had the id
	varied     string // says that different messages had the id
	uuid       bool
}

// newEvidence returns the names for a message that [readPlain] has read as r.
// Two messages have the same content if their keys, payloads, headers, message ids and properties are
// equal, apart from the trace context, the delivery counts and the other values that a broker changes.
func newEvidence(d consumer.Delivery, r wire.Received, placeID string) *evidence {
	base := withoutDigest(r.Source)
	sourceOf := func(parts ...string) string {
		sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
		return fmt.Sprintf("%s%s%.16x", base, digestMark, sum)
	}
	entry := func(parts ...string) string {
		return inboxID(wire.Received{Source: sourceOf(parts...), Event: wire.Event{Identity: r.Identity}}, false)
	}
	claim := inboxID(r, false)
	e := &evidence{claim: claim, source: sourceOf("occurrence", placeID), occurrence: entry("occurrence", placeID), uuid: isUUID(r.Identity)}
	if d.Position != "" {
		e.place = entry("place", placeID)
	}
	rest := property.Stable(d.Properties) + otherID(d, r.Identity)
	if base == r.Source { // the claim is the bare id, in every topic
		base = unknownSource
		rest, e.seen = fmt.Sprintf("%x %s %s", d.Topic, digest(d), rest), claim
	}
	e.judged, e.content, e.inherited = entry("content", claim, ""), entry("content", claim, rest), entry("inherited", claim)
	e.seen, e.varied = cmp.Or(e.seen, entry("seen")), entry("varied")
	return e
}

func (e *evidence) names() []string {
	return []string{e.claim, e.occurrence, e.judged, e.inherited, e.content, e.place, e.seen, e.varied}
}

// history is what a log's position says about a message.
type history int

const (
	unknown history = iota
	unread
	read
)

// judge returns the verdict, and the entries that go with it. reused says that the id is known to name an entity.
func (e *evidence) judge(has map[string]bool, reused bool, h history) (verdict, []string) {
	take := []string{e.claim, e.judged, e.content, e.place, e.seen}
	older := has[e.claim] && !has[e.judged]
	if older {
		take = append(take, e.inherited)
	}
	copyOf := doubted
	if e.uuid {
		copyOf = copied
	}
	switch {
	case has[e.occurrence]:
		return distinct, nil
	case has[e.place], (older || has[e.claim] && has[e.inherited]) && h == read:
		return byClaim, nil
	case older && h == unread && has[e.seen] && e.seen != e.claim:
		return distinct, []string{e.occurrence, e.varied}
	case older, !has[e.claim] && !reused:
		if has[e.seen] && e.seen != e.claim {
			take = append(take, e.varied)
		}
		if older {
			return copyOf, take
		}
		return byClaim, take
	case reused, has[e.varied], !has[e.content]:
		return distinct, []string{e.occurrence, e.varied}
	}
	return copyOf, take
}

// judge sets the verdicts of a batch, and returns the new evidence to store with it.
func (w *writer) judge(ctx context.Context, batch []*message) (entries []dbapi.Message, _ error) {
	var names, ids []string
	for _, m := range batch {
		if e := m.event.evidence; e != nil {
			names, ids = append(names, e.names()...), append(ids, e.varied)
		}
	}
	if len(ids) == 0 {
		return nil, nil
	}
	has, err := w.claimed(ctx, w.owner(), names)
	if err != nil {
		return nil, err
	}
	reused, err := w.claimed(ctx, w.reusedOwner(), ids)
	if err != nil {
		return nil, err
	}
	found := dbapi.Batch{Consumer: w.reusedOwner()}
	for _, m := range batch {
		e := m.event.evidence
		if e == nil {
			continue
		}
		var add []string
		if m.verdict, add = e.judge(has, reused[e.varied], w.historyOf(m)); m.verdict == distinct && !reused[e.varied] {
			reused[e.varied], found.Messages = true, append(found.Messages, dbapi.Message{ID: e.varied})
		}
		for _, name := range add {
			if name != "" && !has[name] {
				has[name], entries = true, append(entries, dbapi.Message{ID: name, New: true})
			}
		}
	}
	if len(found.Messages) > 0 {
		_, err = w.Table.Store(ctx, found)
	}
	return entries, err
}

func (w *writer) claimed(ctx context.Context, owner string, names []string) (map[string]bool, error) {
	slices.Sort(names)
	found, err := w.Table.Claimed(ctx, owner, slices.Compact(names))
	if err != nil {
		return nil, fmt.Errorf("look for earlier messages in the inbox: %w", err)
	}
	has := make(map[string]bool, len(names))
	for _, name := range found {
		has[name] = true
	}
	return has, nil
}

func (w *writer) historyOf(m *message) history {
	switch at, ok := w.positions[m.place.Partition]; {
	case !ok:
		return unknown
	case m.place.Offset < at || isRewound(w.positions, m.place):
		return read
	}
	return unread
}

// warnings tell the operator once why a verdict may not be what the producer meant.
var warnings = map[verdict]string{
	copied:   "a message was dropped as a duplicate: an earlier one had the same UUID and content",
	doubted:  "a message has the id and the content of an earlier one: the handler's inbox will take it for a duplicate",
	distinct: "different messages have the same id: a message that is sent again may be applied twice",
}

func (w *writer) warnOnce(m *message) {
	if text := warnings[m.verdict]; text != "" && !w.warnedOf[m.verdict] {
		w.warnedOf[m.verdict] = true
		w.Logger.Warn(text, "event", eventID(m.event.id), "hint", "if each message has an id of its own, name it in id_from; if not, set id_from: position")
	}
}

// asDistinct returns the event under the id of its position.
func (e event) asDistinct() event {
	if e.evidence != nil && e.Headers[headerRefused] == "" {
		e.ID, e.Headers = e.evidence.occurrence, maps.Clone(e.Headers)
		e.Headers[headerSource] = e.evidence.source
	}
	return e
}
