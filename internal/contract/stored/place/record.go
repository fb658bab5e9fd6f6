package place

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Record is what an outbox remembers of its places.
//
// A relay is refused if it has a place that the record does not know, and lacks one that is in use. So
// a first delivery, a further broker and a return to an earlier one need no confirmation.
type Record struct {
	// InUse are the places that have accepted an event, and that the last relays still had routes to.
	InUse []Place `json:"in_use,omitempty"`
	// Accepted are all that were confirmed, or that a relay had routes to when it delivered. The newest is last.
	Accepted []Place `json:"accepted,omitempty"`
	// Seen is when a relay with a place in use on loopback last ran, in Unix seconds, and SeenBy is its ID.
	Seen   int64  `json:"seen,omitempty"`
	SeenBy string `json:"seen_by,omitempty"`
}

// Relay is what the rules need to know of one relay.
type Relay struct {
	// Routed are the places of its routes, and Proven those of them that have accepted an event of it.
	// Listed are those of all its brokers.
	Routed, Proven, Listed []Place
	// Confirmed lists the hosts, or the kinds without hosts, to which an operator lets the outbox move.
	Confirmed string

	ID string
	// Leads says that no relay with other routes delivers.
	Leads bool
	// Once says that it ends when the outbox is empty, and Leaving that it ends now.
	Once, Leaving bool
}

const (
	// Quiet is how long no other relay must have run before a move between two ports of loopback.
	Quiet = time.Minute
	// seenEvery is how often a relay on loopback says that it runs.
	seenEvery = 10 * time.Second
	// mostAccepted bounds the record.
	mostAccepted = 200
)

// Decode reads a stored record. An empty text is that of an outbox that has never delivered.
func Decode(text string) (r Record, err error) {
	if text != "" {
		err = json.Unmarshal([]byte(text), &r)
	}
	return r, err
}

// Encode returns the text to store.
func (r Record) Encode() string {
	text, _ := json.Marshal(r) // it has only texts and a number
	return string(text)
}

// Refusal returns why a relay must not deliver, and the value that would confirm its move. Both are
// empty for a relay that may. now is the database's time.
func (r Record) Refusal(relay Relay, now time.Time) (cause, confirmation string) {
	unknown := without(relay.Routed, func(p Place) bool {
		return relay.confirms(p) || slices.ContainsFunc(r.InUse, p.mayBe) || slices.ContainsFunc(r.Accepted, p.mayBe)
	})
	lacked := without(r.InUse, relay.has)
	if len(without(unknown, Place.binds)) == 0 { // whoever keeps the old broker beside a new one knows of it
		lacked = without(lacked, Relay{Routed: relay.Listed}.has)
	}
	if len(unknown) == 0 || len(lacked) == 0 {
		return "", ""
	}
	cause = fmt.Sprintf("the outbox delivers to %s, and this relay has %s instead", lacked[0], unknown[0])
	if len(without(slices.Concat(unknown, lacked), Place.onLoopback)) == 0 {
		if r.SeenBy == relay.ID || now.Sub(time.Unix(r.Seen, 0)) >= Quiet {
			return "", ""
		}
		cause += ", which needs no confirmation once the other relay has been stopped for a minute"
	}
	names := make([]string, len(unknown))
	for i, p := range unknown {
		names[i] = p.name()
	}
	return cause, strings.Join(names, ",")
}

// After returns the record with what a relay adds to it. A refused relay adds nothing.
func (r Record) After(relay Relay, now time.Time) Record {
	if cause, _ := r.Refusal(relay, now); cause != "" {
		return r
	}
	accepted := without(relay.Routed, func(p Place) bool { return !relay.confirms(p) })
	if len(relay.Proven) > 0 {
		accepted = relay.Routed
		r.InUse = with(without(r.InUse, func(p Place) bool { return relay.Leads && !relay.has(p) }), relay.Proven)
	}
	// An undescribed broker stands for every other one, so it counts only while it is in use.
	undescribed := func(p Place) bool { return p.Kind == "" }
	if relay.Leads && len(relay.Proven) > 0 && !slices.ContainsFunc(relay.Routed, undescribed) {
		r.InUse = without(r.InUse, undescribed)
	}
	r.Accepted = with(r.Accepted, without(accepted, undescribed))
	r.Accepted = r.Accepted[max(0, len(r.Accepted)-mostAccepted):]

	switch {
	case !slices.ContainsFunc(r.InUse, func(p Place) bool { return p.onLoopback() && relay.has(p) }):
	case relay.Once:
		r.Seen, r.SeenBy = 0, ""
	case relay.Leaving || now.Sub(time.Unix(r.Seen, 0)) >= seenEvery:
		r.Seen, r.SeenBy = now.Unix(), relay.ID
	}
	return r
}

func (relay Relay) has(recorded Place) bool {
	return slices.ContainsFunc(relay.Routed, func(p Place) bool { return p.is(recorded) })
}

func (relay Relay) confirms(p Place) bool {
	confirmed := New("", relay.Confirmed).Hosts
	return Share(p.Hosts, confirmed) || p.Hosts == "" && Share(p.Kind, confirmed)
}

// without returns a new list of the places that do not match.
func without(places []Place, match func(Place) bool) []Place {
	return slices.DeleteFunc(slices.Clone(places), match)
}

// with returns a new list that also has those of some further places that bind.
func with(places, further []Place) []Place {
	places = slices.Clone(places)
	for _, p := range further {
		if p.binds() && !slices.Contains(places, p) {
			places = append(places, p)
		}
	}
	return places
}
