package place

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Record is what an outbox remembers of its places.
//
// A relay is refused if it has a place that the record does not know, and lacks one that is in use. So
// a first delivery, a further broker and a return to an earlier one need no confirmation. Nor does a new
// address of the same running server. The refusal also applies to the only relay of an outbox, and to
// "relay --once".
//
// A record of schema 8 lacks the spaces, Servers and Databases. The next delivery adds them.
type Record struct {
	// InUse are the places that have accepted an event, and that the last relays still had routes to.
	InUse []Place `json:"in_use,omitempty"`
	// Accepted are all that a relay had routes to when it delivered, except for a move that has had no
	// event. The newest is last.
	Accepted []Place `json:"accepted,omitempty"`
	// Servers has the process behind each place in use that can name it, by the place's first host.
	Servers map[string]string `json:"servers,omitempty"`
	// Databases has a hash of each address under which a relay that delivered knew this database.
	Databases []string `json:"databases,omitempty"`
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
	// An entry that ends in "@" and a hash holds only for one database and one space.
	Confirmed string
	// Database tells the outbox's database from its copies.
	Database string
	// Identifiers has the brokers of its routes that can name their servers.
	Identifiers map[Place]Identifier
	// Servers has the process that each place has led to, where that is known. Asked says that the
	// relay has just found that out, and so knows better than the record.
	Servers map[Place]string
	Asked   bool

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
	// These bound the record.
	mostAccepted  = 200
	mostDatabases = 8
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

// Refusal is why a relay must not deliver. It is zero for a relay that may.
type Refusal struct {
	Cause string
	// Confirmation is the value that would confirm the move, for this database only.
	Confirmation string
	// OnlyAddress says that the places differ only in their hosts, as if each relay had its own.
	OnlyAddress bool
	// Partial says that the relay may deliver to the places that the record [Record.Knows], while no
	// accepted relay lives. It is false on a copy of the database, whose events must go nowhere.
	Partial bool
}

// Refusal compares a relay with the record. now is the database's time.
func (r Record) Refusal(relay Relay, now time.Time) Refusal {
	unknown := without(relay.Routed, func(p Place) bool {
		return r.admits(relay, p) || slices.ContainsFunc(r.InUse, p.mayBe) || slices.ContainsFunc(r.Accepted, p.mayBe)
	})
	lacked := without(r.InUse, func(old Place) bool {
		return relay.has(old) || slices.ContainsFunc(relay.Routed, func(p Place) bool { return r.sameServer(relay, p, old) })
	})
	if len(without(unknown, Place.binds)) == 0 { // whoever keeps the old broker beside a new one knows of it
		lacked = without(lacked, Relay{Routed: relay.Listed}.has)
	}
	if len(unknown) == 0 || len(lacked) == 0 {
		return Refusal{}
	}
	refusal := Refusal{
		Cause:       fmt.Sprintf("the outbox delivers to %s, and this relay has %s instead", lacked[0], unknown[0]),
		OnlyAddress: unknown[0].isLike(lacked[0]),
		Partial:     slices.Contains(r.Databases, relay.database()) && slices.ContainsFunc(relay.Routed, r.Knows),
	}
	if len(without(slices.Concat(unknown, lacked), Place.onLoopback)) == 0 {
		if r.SeenBy == relay.ID || now.Sub(time.Unix(r.Seen, 0)) >= Quiet {
			return Refusal{}
		}
		refusal.Cause += ", which needs no confirmation once the other relay has been stopped for a minute"
	}
	names := make([]string, len(unknown))
	for i, p := range unknown {
		names[i] = p.name() + relay.mark(p)
	}
	refusal.Confirmation = strings.Join(names, ",")
	return refusal
}

// Knows reports whether a place is certainly one that the outbox has accepted.
func (r Record) Knows(p Place) bool {
	is := func(recorded Place) bool { return recorded.Kind != "" && p.is(recorded) }
	return slices.ContainsFunc(r.InUse, is) || slices.ContainsFunc(r.Accepted, is)
}

// admits reports whether a relay may move to a place: by a confirmation, or because the server is a known one.
func (r Record) admits(relay Relay, p Place) bool {
	return relay.confirms(p) || slices.ContainsFunc(r.InUse, func(old Place) bool { return r.sameServer(relay, p, old) })
}

// sameServer reports whether a relay's place leads to the very process that a recorded one led to. A
// port-forward does not count, because its address leads to a developer's own broker on other days. A
// restarted server does not count either, because nothing tells it from a copy.
func (r Record) sameServer(relay Relay, p, recorded Place) bool {
	if p.onLoopback() && !recorded.onLoopback() {
		return false
	}
	return p.isLike(recorded) && relay.Servers[p] != "" && relay.Servers[p] == r.Servers[recorded.name()]
}

// After returns the record with what a relay adds to it. A relay adds nothing before its first
// delivery, or while it is refused.
func (r Record) After(relay Relay, now time.Time) Record {
	if r.Refusal(relay, now).Cause != "" {
		return r
	}
	var accepted []Place
	if len(relay.Proven) > 0 {
		// A move is complete only when its place has accepted an event. Until then, the former place stays in use.
		moving := func(p Place) bool { return r.admits(relay, p) && !r.Knows(p) && !slices.Contains(relay.Proven, p) }
		accepted = without(relay.Routed, moving)
		replaces := relay.Leads && len(accepted) == len(relay.Routed)
		r.InUse, r.Accepted = withSpaces(r.InUse, relay.Proven), withSpaces(r.Accepted, relay.Proven)
		r.InUse = with(without(r.InUse, func(p Place) bool { return replaces && !relay.has(p) }), relay.Proven)
		r.Servers = r.serversAfter(relay)
	}
	if slices.ContainsFunc(relay.Proven, Place.binds) && !slices.Contains(r.Databases, relay.database()) {
		r.Databases = append(slices.Clone(r.Databases[max(0, len(r.Databases)+1-mostDatabases):]), relay.database())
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
	confirmed := New("", strings.ReplaceAll(relay.Confirmed, relay.mark(p), "")).Hosts
	return Share(p.Hosts, confirmed) || p.Hosts == "" && Share(p.Kind, confirmed)
}

// mark ends a confirmation that holds only for the relay's database and the place's space.
func (relay Relay) mark(p Place) string {
	return "@" + Hash([]string{relay.Database + "\x00" + p.Space})
}

func (relay Relay) database() string { return Hash([]string{relay.Database}) }

func (r Record) serversAfter(relay Relay) map[string]string {
	servers := map[string]string{}
	for _, p := range r.InUse {
		server := r.Servers[p.name()]
		if slices.Contains(relay.Proven, p) && (relay.Asked || server == "") {
			server = cmp.Or(relay.Servers[p], servers[p.name()], server)
		}
		if server != "" {
			servers[p.name()] = server
		}
	}
	return servers
}

// withSpaces returns a new list in which a place without a space has that of a proven one at its hosts.
func withSpaces(places, proven []Place) (all []Place) {
	for _, recorded := range places {
		if at := slices.IndexFunc(proven, func(p Place) bool { return p.is(recorded) }); at >= 0 && recorded.Kind != "" {
			recorded.Space = proven[at].Space
		}
		if !slices.Contains(all, recorded) {
			all = append(all, recorded)
		}
	}
	return all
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
