package checkpoint

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/stored/place"
	"github.com/postrider/postrider/internal/text/instant"
)

// Redis and JetStream apply a repeated event again, and can forget far more than a minute. So their
// record has periods in place of spans. A period is added after its events were acknowledged, with
// the receipt of the last one, and is sent again only if the server has forgotten that.

// Horizon is the age up to which forgotten events are sent again unasked.
const Horizon = time.Hour

// Period is a time in which a log has acknowledged events of a topic.
type Period struct {
	brokerapi.Receipt
	// Topic is the topic as it was written, with the mark of a branch. It is empty for all topics.
	Topic string    `json:"topic,omitempty"`
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
	// Lowest is as in [Span].
	Lowest int64 `json:"lowest,omitempty"`
	// Hosts has a short hash of each of the broker's hosts, with spaces between them.
	Hosts string `json:"hosts,omitempty"`
	// Inherited says that it was recorded in another database, of which this one may be a copy.
	Inherited bool `json:"inherited,omitempty"`
	// Forgotten says that its events must be sent again, and Refused that this has failed.
	Forgotten bool `json:"forgotten,omitempty"`
	Refused   bool `json:"refused,omitempty"`
}

// Same reports whether two periods have one receipt.
func (p Period) Same(o Period) bool {
	return p.Log == o.Log && p.Seq == o.Seq && p.Entry == o.Entry && p.Topic == o.Topic && p.Until.Equal(o.Until)
}

// At reports whether the period is of a broker that has one of some hosts.
func (p Period) At(hosts string) bool {
	return place.Share(p.Hosts, hosts)
}

// Gap returns the period as a gap that a replay fills. Outcomes are recorded a little after it.
func (p Period) Gap(cause string) Gap {
	const lateOutcomes = 5 * time.Second
	return Gap{From: p.From, Until: p.Until.Add(lateOutcomes), Cause: cause, Replay: true, Topic: p.Topic}
}

// Merge returns the period that covers two of one log.
func (p Period) Merge(o Period) Period {
	if o.Seq > p.Seq {
		p, o = o, p
	}
	if p.Topic != o.Topic {
		p.Topic = ""
	}
	p.From, p.Until, p.Lowest = instant.Earlier(p.From, o.From), instant.Later(p.Until, o.Until), min(p.Lowest, o.Lowest)
	return p
}

// Sender is a relay that may have receipts which are not on record yet.
type Sender struct {
	ID string `json:"id"`
	// Since is when it last recorded its receipts. After Until, it counts as dead.
	Since  time.Time `json:"since"`
	Until  time.Time `json:"until"`
	Lowest int64     `json:"lowest,omitempty"`
	// Doubtful says that another relay has seen a restart or a failover since then.
	Doubtful bool `json:"doubtful,omitempty"`
	// Holding says that it sends no event of the forgotten periods' topics, and that those which it
	// has sent are in the history. Repeating says that it is the relay that sends them again.
	Holding   bool `json:"holding,omitempty"`
	Repeating bool `json:"repeating,omitempty"`
}

// SetSender replaces a relay's entry. One whose Until is zero is removed.
func (r *Record) SetSender(s Sender) {
	r.Senders = slices.DeleteFunc(r.Senders, func(o Sender) bool { return o.ID == s.ID })
	if !s.Until.IsZero() {
		r.Senders = append(r.Senders, s)
	}
}

// MayRepeat reports whether no other relay repeats the forgotten periods, or has to stop sending first.
func (r *Record) MayRepeat(id string, now time.Time) bool {
	return !slices.ContainsFunc(r.Senders, func(s Sender) bool { return s.ID != id && s.Until.After(now) && (s.Repeating || !s.Holding) })
}

// RemoveSenders removes the relays that are dead. If the server has changed after one of them had
// last recorded its receipts, nobody can verify its last events, so they count as forgotten.
func (r *Record) RemoveSenders(hosts string, dead func(Sender) bool) {
	for _, s := range r.Senders {
		if dead(s) && s.Doubtful {
			r.Periods = append(r.Periods, Period{From: s.Since, Until: s.Until, Lowest: s.Lowest, Hosts: hosts, Forgotten: true})
		}
	}
	r.Senders = slices.DeleteFunc(r.Senders, dead)
}

// Forgotten returns the periods that must be sent again to a broker with some hosts.
func (r *Record) Forgotten(hosts string) []Period {
	return slices.DeleteFunc(slices.Clone(r.Periods), func(p Period) bool { return !p.Forgotten || !p.At(hosts) })
}

// Judge records the verdict on a period.
func (r *Record) Judge(period Period, v brokerapi.Verdict) {
	i := slices.IndexFunc(r.Periods, period.Same)
	if i < 0 || r.Periods[i].Forgotten {
		return
	}
	p := &r.Periods[i]
	if v.Fate == brokerapi.Survived || v.Fate == brokerapi.Unverifiable || v.Fate == brokerapi.Forgotten && !p.Inherited {
		for i := range r.Senders {
			r.Senders[i].Doubtful = true
		}
	}
	switch v.Fate {
	case brokerapi.Unanswered, brokerapi.Offline:
		return
	case brokerapi.Present:
		p.Inherited = false
		return
	case brokerapi.Survived, brokerapi.Unverifiable:
		p.Server, p.Inherited = v.Server, false
		return
	case brokerapi.Forgotten:
		if !p.Inherited {
			p.Forgotten = true
			return
		}
		r.AddGap(p.Gap("the broker lacks them, and this database may be a copy of the one that has sent them"))
	case brokerapi.Vanished:
		r.AddGap(p.Gap("their stream was deleted or has gone back, and nothing proves that a restart or a failover is the cause"))
	case brokerapi.Discarded:
	}
	r.Periods = slices.Delete(r.Periods, i, i+1)
}

// Expire makes gaps of what was forgotten before the [Horizon], and drops the old periods of other hosts.
func (r *Record) Expire(hosts string, now time.Time) {
	limit := now.Add(-Horizon)
	for i := range r.Periods {
		if p := &r.Periods[i]; p.Forgotten && p.At(hosts) && p.From.Before(limit) {
			old := *p
			old.Until, p.From = instant.Earlier(p.Until, limit), limit
			r.AddGap(old.Gap("the broker has forgotten them, and they are more than an hour old"))
		}
	}
	r.Periods = slices.DeleteFunc(r.Periods, func(p Period) bool { return (p.Forgotten || !p.At(hosts)) && p.Until.Before(limit) })
}

// These bounds keep a record within a TEXT column of MySQL, and its updates small.
const (
	periodsOfTopic = 24
	periodBytes    = 40 << 10
)

// AddPeriods adds periods, and merges old ones so that the record stays small. A merged period is
// sent again as a whole, so young periods stay short.
func (r *Record) AddPeriods(periods []Period, now time.Time) {
	r.Periods = append(r.Periods, periods...)
	for _, added := range periods {
		ofTopic := func(p Period) bool { return p.Topic == added.Topic && p.Log == added.Log }
		count := 0
		for _, p := range r.Periods {
			if ofTopic(p) {
				count++
			}
		}
		if count > periodsOfTopic {
			r.mergeOne(ofTopic, now)
		}
	}
	slices.SortStableFunc(r.Periods, func(a, b Period) int { return a.Until.Compare(b.Until) })
	for r.periodBytes() > periodBytes {
		if !r.mergeOne(func(Period) bool { return true }, now) { // each period is of another log
			oldest := max(slices.IndexFunc(r.Periods, func(p Period) bool { return !p.Forgotten }), 0)
			r.Periods = slices.Delete(r.Periods, oldest, oldest+1)
		}
	}
}

func (r *Record) periodBytes() (n int) {
	const fields, longestEscape = 240, 6
	for _, p := range r.Periods {
		n += fields
		for _, c := range p.Server + p.Log + p.Entry + p.Topic + p.Hosts {
			if n++; c < ' ' || c > '~' || strings.ContainsRune(`"\<>&`, c) {
				n += 2 * longestEscape
			}
		}
	}
	return n
}

// mergeOne merges the two periods of one log whose merger loses the least precision.
func (r *Record) mergeOne(among func(Period) bool, now time.Time) bool {
	best, first, second := math.Inf(1), -1, -1
	for i, a := range r.Periods {
		if !among(a) || a.Forgotten {
			continue
		}
		for j := i + 1; j < len(r.Periods); j++ {
			b := &r.Periods[j]
			if a.Log != b.Log || a.Server != b.Server || a.Hosts != b.Hosts || a.Inherited != b.Inherited || b.Forgotten || !among(*b) {
				continue
			}
			if cost := mergeCost(&a, b, now); cost < best {
				best, first, second = cost, i, j
			}
		}
	}
	if first >= 0 {
		r.Periods[second] = r.Periods[second].Merge(r.Periods[first])
		r.Periods = slices.Delete(r.Periods, first, first+1)
	}
	return first >= 0
}

// mergeCost is the length of a merged period in proportion to its age. Beyond the horizon, length is cheap.
func mergeCost(a, b *Period, now time.Time) float64 {
	const coarsest, mixedTopics = 5 * time.Minute, 4
	from, until := instant.Earlier(a.From, b.From), instant.Later(a.Until, b.Until)
	age := now.Sub(until)
	if age < Horizon {
		age = min(age, coarsest)
	}
	cost := (until.Sub(from) + time.Second).Seconds() / max(age, time.Second).Seconds()
	if age >= Horizon {
		cost = cost / (1 + cost) / float64(periodsOfTopic)
	}
	if a.Topic != b.Topic {
		cost *= mixedTopics
	}
	return cost
}

// refusedGap returns the gap of the periods whose repetition has failed.
func (r *Record) refusedGap() (gap Gap, found bool) {
	for _, p := range r.Periods {
		if !p.Refused {
			continue
		}
		if g := p.Gap(cmp.Or(r.Refusal, "the broker refuses them")); found {
			gap.widen(g)
		} else {
			gap, found = g, true
		}
	}
	gap.Retried = true
	return gap, found
}
