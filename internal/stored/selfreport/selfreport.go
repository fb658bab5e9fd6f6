// Package selfreport carries what keeps a relay from delivering through its lease row, so that
// commands and other relays learn it from the database.
//
// The report is appended to the last line of a renewal, which says how the relay reads. Older
// relays would take any other line for an unreachable destination, and move lanes. It is in
// base64, because they split at spaces on MySQL, and so that no database encoding refuses it.
package selfreport

import (
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"
)

// Report is what a relay has found wrong. The zero value says that nothing is.
type Report struct {
	// Error is why the relay's work on the database fails, and Hint is the remedy.
	Error   string   `json:"error,omitempty"`
	Hint    string   `json:"hint,omitempty"`
	Outages []Outage `json:"outages,omitempty"`
	// Failing has those with the most failed events first, and may lack the last ones.
	Failing []Failing `json:"failing,omitempty"`
	// NoRoute lists the topics that no route matches.
	NoRoute []string `json:"no_route,omitempty"`
	// Drains are the former branches that keep their topics waiting, and may lack the last ones.
	Drains []Drain `json:"drains,omitempty"`
	// Locks may lack the last ones.
	Locks []Lock `json:"locks,omitempty"`
	// Holdups may lack the shortest ones.
	Holdups []Holdup `json:"holdups,omitempty"`
	// Remarks are about background work, or explain what the tables show.
	Remarks []Remark `json:"remarks,omitempty"`
	// Partial says that the lists are incomplete.
	Partial bool `json:"partial,omitempty"`
	// SourceBacklog counts the messages that wait in a consumer's broker, and SourceRemoved those
	// that it has removed before they were read. An unknown backlog is negative.
	SourceBacklog int64 `json:"source_backlog,omitempty"`
	SourceRemoved int64 `json:"source_removed,omitempty"`
	// IntakeFull says that a consumer has stopped reading at max_backlog or max_stored.
	IntakeFull bool `json:"intake_full,omitempty"`
	// ShortLease says that the lease is shorter than twice the publish timeout.
	ShortLease bool `json:"short_lease,omitempty"`
	// Fleet is nil for a relay of an older release.
	Fleet *Announcement `json:"fleet,omitempty"`
}

// ListedLacks is the length from which [Announcement].Lacks gains no further topic.
const ListedLacks = 8

// Remark is a trouble that needs an operator only if it lasts.
type Remark struct {
	Problem string `json:"problem"`
	Hint    string `json:"hint,omitempty"`
	// Urgent says that it does harm already.
	Urgent bool `json:"urgent,omitempty"`
}

// Outage is a destination that is down.
type Outage struct {
	Broker      string `json:"broker"`
	Destination string `json:"destination,omitempty"`
	Seconds     int64  `json:"seconds"`
	Cause       string `json:"cause,omitempty"`
	Hint        string `json:"hint,omitempty"`
	// RetrySeconds is the time until the next probe, or 0 if none is scheduled. Asked says that the
	// destination has asked for that wait.
	RetrySeconds int64 `json:"retry_seconds,omitempty"`
	Asked        bool  `json:"asked,omitempty"`
	// WaitID changes when a wait is ended or another begins. It is 0 only in an older relay's report.
	WaitID int64 `json:"wait_id,omitempty"`
	// Customer says that a customer's server fails, and nothing on the relay's side.
	Customer bool `json:"customer,omitempty"`
	// Refused says that all customers of the broker refuse their events.
	Refused bool `json:"refused,omitempty"`
	// Topics have no other destination.
	Topics []string `json:"topics,omitempty"`
	// Keys lists what is known to wait in each topic that has several destinations: the hashes
	// of keys, or of the ids of events without a key.
	Keys map[string][]string `json:"keys,omitempty"`
}

// Failing is a destination that fails for some events. Its fields are those of relay.FailingDestination.
type Failing struct {
	Broker   string `json:"broker"`
	Name     string `json:"name,omitempty"`
	Branch   string `json:"branch,omitempty"`
	Events   int    `json:"events"`
	Failed   int    `json:"failed"`
	AtFault  int    `json:"at_fault,omitempty"`
	Crashing int    `json:"crashing,omitempty"`
	Cause    string `json:"cause,omitempty"`
}

// Drain is a former branch whose copies must be delivered before the new events of their topic.
type Drain struct {
	// Copies is the stored topic of the copies.
	Copies string `json:"copies"`
	// IdleSeconds is for how long this relay has waited without delivering one of them.
	IdleSeconds int64 `json:"idle_seconds,omitempty"`
}

// ProbeRequest is the kind of a row among the pauses that pauses nothing. It asks the relays to end
// the wait of the destination that it names, as an [Outage] does.
const ProbeRequest = "probe"

// FullName returns the name of the destination together with its broker's.
func (o Outage) FullName() string { return o.Broker + "/" + o.Destination }

// AllTopics returns the topics that are known to be affected, in order.
func (o Outage) AllTopics() []string {
	all := slices.Clone(o.Topics)
	for topic := range o.Keys {
		all = append(all, topic)
	}
	slices.Sort(all)
	return all
}

// IsZero reports whether nothing is wrong.
func (r Report) IsZero() bool {
	return r.Error == "" && len(r.Outages)+len(r.Failing)+len(r.NoRoute)+len(r.Drains)+len(r.Locks) == 0
}

const (
	separator = ";report="
	// polling is the line of a relay that polls. Without a report, it writes no such line.
	polling = "=poll"
	// maxBytes bounds the JSON. MySQL's column holds 64 KiB.
	maxBytes = 24 << 10
)

// Attach adds the report to the lines of a renewal.
func (r Report) Attach(lines []string) []string {
	switch last := len(lines) - 1; {
	case r.IsZero() && r.SourceBacklog == 0 && r.SourceRemoved == 0 && !r.IntakeFull && !r.ShortLease && r.Fleet == nil:
		return lines
	case last >= 0 && strings.HasPrefix(lines[last], "="):
		return append(lines[:last:last], lines[last]+separator+r.encode())
	}
	// Older relays ignore the empty line. It makes older commands show "poll", not the report.
	return append(lines, polling+separator+r.encode(), "")
}

// encode halves the lists until the report fits.
func (r Report) encode() string {
	for {
		text, _ := json.Marshal(r) // it has only texts and numbers
		switch {
		case len(text) <= maxBytes:
			return base64.RawStdEncoding.EncodeToString(text)
		case r.Fleet != nil && r.Fleet.Policies != nil:
			r.Fleet = new(*r.Fleet)
			r.Fleet.Policies = nil
			continue
		case r.Fleet != nil && r.Fleet.Types.Rules != nil:
			r.Fleet = new(*r.Fleet)
			r.Fleet.Types.Rules = nil
			continue
		case r.Fleet != nil && len(r.Fleet.Routed) > 1:
			r.Fleet = new(*r.Fleet)
			r.Fleet.Routed = r.Fleet.Routed[:len(r.Fleet.Routed)/2]
			continue
		case len(r.Holdups) > 1:
			r.Holdups = r.Holdups[:len(r.Holdups)/2]
			continue
		case len(r.Locks) > 1:
			r.Locks = r.Locks[:len(r.Locks)/2]
			continue
		case len(r.Failing) > 0:
			r.Failing = r.Failing[:len(r.Failing)/2]
			continue
		case len(r.Drains) > 0:
			r.Drains = r.Drains[:len(r.Drains)/2]
			continue
		case len(r.NoRoute) > max(len(r.Outages), 1):
			r.NoRoute = r.NoRoute[:len(r.NoRoute)/2]
		case len(r.Outages) > 1:
			r.Outages = r.Outages[:len(r.Outages)/2]
		case len(r.Outages) == 1 && len(r.Outages[0].AllTopics()) > 0:
			r.Outages = slices.Clone(r.Outages)
			r.Outages[0].Topics, r.Outages[0].Keys = nil, nil
		case r.Fleet != nil && len(r.Fleet.Reaches)+len(r.Fleet.Serves)+len(r.Fleet.Unopened) > 0:
			settings := *r.Fleet
			settings.Reaches, settings.Serves, settings.Unopened, r.Fleet = nil, nil, nil, &settings
		case r.Fleet != nil && len(r.Fleet.Proven)+len(r.Fleet.Suspected)+len(r.Fleet.Refused) > 0, r.Fleet != nil && len(r.Fleet.Lacks) > 1:
			r.Fleet = new(*r.Fleet)
			r.Fleet.Proven, r.Fleet.Suspected, r.Fleet.Refused, r.Fleet.Carries = nil, nil, nil, nil
			r.Fleet.Lacks = r.Fleet.Lacks[:min(len(r.Fleet.Lacks), 1)]
		case r.Fleet != nil && len(r.Fleet.Skips) > 0:
			r.Fleet = new(*r.Fleet)
			r.Fleet.Skips = nil
		default:
			r = Report{Fleet: r.Fleet}
		}
		r.Partial = true
	}
}

// Detach returns the lines of a renewal without the report, and the report for [Decode].
func Detach(lines []string) (rest []string, encoded string) {
	for i, line := range lines {
		if at := strings.LastIndex(line, separator); at >= 0 {
			return append(lines[:i:i], line[:at]), line[at+len(separator):]
		}
	}
	return lines, ""
}

// Decode returns the zero Report for a text that is none.
func Decode(encoded string) (r Report) {
	text, err := base64.RawStdEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(text, &r) != nil {
		return Report{}
	}
	return r
}
