package checkpoint

import (
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/text/instant"
)

// After a proven restart or failover, what the server may have lost is sent again, unless it is proven
// to have survived. There are two proofs:
//
//   - The period's entry is there, or a later one that the same run of the server has put into its log.
//   - The server can lose only its last moments, and is known to have run for longer after the period.
//
// A stream that is trimmed promptly keeps only the second.

// Audited is a period with the verdict on its receipt.
type Audited struct {
	Period
	brokerapi.Verdict
}

// isOutdatedBy reports whether another relay has meanwhile found the period on the same run of the
// server. Trimming may have removed that proof since.
func (a Audited) isOutdatedBy(recorded Period) bool {
	return recorded.Server != a.Period.Server && recorded.Server == a.Verdict.Server
}

// evidence is what an audit has found out about one log of one run of a server.
type evidence struct {
	restarted bool
	reach     time.Duration
	// survivor is the newest period that has survived.
	survivor Period
	// ran is a time until which the server has run, and outlived the end of the last period that is Outlived.
	ran, outlived time.Time
}

type logOfRun struct{ server, log string }

func evidenceOf(audited []Audited) map[logOfRun]*evidence {
	all, ran := map[logOfRun]*evidence{}, map[string]time.Time{}
	for _, a := range audited {
		ran[a.Period.Server] = instant.Later(ran[a.Period.Server], a.Until)
	}
	for _, a := range audited {
		log := logOfRun{a.Period.Server, a.Log}
		if all[log] == nil {
			all[log] = &evidence{ran: ran[log.server]}
		}
		e := all[log]
		if a.Restarted() && a.Fate != brokerapi.Unverifiable && !a.Inherited {
			e.restarted, e.reach = true, a.Reach
		}
		if a.Fate == brokerapi.Survived && a.Seq >= e.survivor.Seq {
			e.survivor = a.Period
		}
		if a.Outlived {
			e.outlived = instant.Later(e.outlived, a.Until)
		}
	}
	return all
}

// atRisk reports whether a period ends within the reach of the restart. It is then at risk as a whole,
// because that of a repetition begins long before its events were acknowledged.
func (e *evidence) atRisk(p Period, reach time.Duration) bool {
	outlived := p.Outlived || !p.Until.After(e.outlived) || e.ran.Sub(p.Until) > reach
	return reach == 0 || !outlived
}

// Judge records the verdicts of one audit. After a restart, that must be of all periods of a broker.
func (r *Record) Judge(hosts string, audited []Audited, now time.Time) {
	logs := evidenceOf(audited)
	for _, a := range audited {
		if i := slices.IndexFunc(r.Periods, a.Same); i >= 0 && !r.Periods[i].Forgotten && !a.isOutdatedBy(r.Periods[i]) {
			r.judge(i, a.Verdict, logs[logOfRun{a.Period.Server, a.Log}], now)
		}
	}
	r.judgeUnrecorded(hosts, logs)
	if len(audited) > 0 && !slices.ContainsFunc(audited, func(a Audited) bool { return a.Fate != brokerapi.Present }) {
		for i, p := range r.Unrecorded {
			r.Unrecorded[i].Outlived = p.Outlived || p.At(hosts) && p.isOutlivedAt(now)
		}
	}
}

func (r *Record) judge(i int, v brokerapi.Verdict, e *evidence, now time.Time) {
	p := &r.Periods[i]
	if v.Restarted() && !p.Inherited {
		for i := range r.Senders {
			r.Senders[i].Doubtful = true
		}
	}
	if p.Seq < e.survivor.Seq {
		v.Fate = fateBeforeSurvivor(v.Fate, p.Transient)
	}
	if v.Fate == brokerapi.Unproven {
		v.Fate = brokerapi.Survived
		if e.atRisk(*p, v.Reach) {
			p.Unproven, v.Fate = v.Reach == 0, brokerapi.Forgotten
		}
	}
	switch v.Fate {
	case brokerapi.Unanswered, brokerapi.Offline, brokerapi.Unproven:
		return
	case brokerapi.Present:
		p.Inherited, p.Outlived = false, p.Outlived || p.isOutlivedAt(now)
		return
	case brokerapi.Survived, brokerapi.Unverifiable:
		p.Server, p.Inherited, p.Outlived = v.Server, false, true
		return
	case brokerapi.Forgotten:
		if !p.Inherited {
			p.Forgotten = true
			return
		}
		if !p.Unproven || now.Sub(p.Until) < Horizon {
			r.AddGap(p.Gap("the broker lacks them, and this database may be a copy of the one that has sent them"))
		}
	case brokerapi.Vanished:
		r.AddGap(p.Gap("their stream was deleted or has gone back, and nothing proves that a restart or a failover is the cause"))
	case brokerapi.Discarded:
	}
	r.Periods = slices.Delete(r.Periods, i, i+1)
}

// fateBeforeSurvivor corrects the fate of an entry that precedes one which has survived. No crash has
// taken it, so somebody has trimmed or deleted its stream.
func fateBeforeSurvivor(fate brokerapi.Fate, transient bool) brokerapi.Fate {
	switch {
	case fate == brokerapi.Vanished, fate == brokerapi.Unproven:
		return brokerapi.Survived
	case fate == brokerapi.Forgotten && transient:
		return brokerapi.Discarded
	case fate == brokerapi.Forgotten:
		return brokerapi.Vanished
	}
	return fate
}

// judgeUnrecorded takes each such period for one of every log, because its events may be in any.
func (r *Record) judgeUnrecorded(hosts string, logs map[logOfRun]*evidence) {
	r.Unrecorded = slices.DeleteFunc(r.Unrecorded, func(p Period) bool {
		for _, e := range logs {
			if !e.restarted || !p.At(hosts) || e.survivor.Until.After(p.Until) {
				continue
			}
			if e.atRisk(p, e.reach) {
				p.Forgotten, p.Unproven = true, e.reach == 0
				r.Periods = append(r.Periods, p)
				return true
			}
		}
		return false
	})
}

func (p Period) isOutlivedAt(now time.Time) bool { return now.Sub(p.Until) > brokerapi.LongestReach }

// AwaitsOutlived reports whether the record should learn that the server still runs. While events
// flow, later periods say that. After the last one, it takes one more write.
func (r *Record) AwaitsOutlived(audited []Audited, now time.Time) bool {
	isNews := func(p Period) bool { return !p.Outlived && p.isOutlivedAt(now) }
	newest := map[logOfRun]Period{}
	for _, a := range audited {
		if a.Fate != brokerapi.Present {
			return false
		}
		if log := (logOfRun{a.Period.Server, a.Log}); a.Until.After(newest[log].Until) {
			newest[log] = a.Period
		}
	}
	for _, p := range newest {
		if isNews(p) || slices.ContainsFunc(r.Unrecorded, func(u Period) bool { return u.At(p.Hosts) && isNews(u) }) {
			return true
		}
	}
	return false
}
