package checkpoint

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
)

func TestJudge_RepeatsWhatATrimmedStreamCanHaveLost(t *testing.T) {
	t.Parallel()
	const reach, never = 30 * time.Second, -1
	for name, c := range map[string]struct {
		reach time.Duration
		// idle is the time from the last event to the restart, and watched says that a relay has run meanwhile.
		idle    time.Duration
		watched bool
		last    brokerapi.Fate
		// repeated is how far before the last event the repetition begins.
		repeated time.Duration
		gaps     int
	}{
		"an append-only file":     {reach: reach, last: brokerapi.Unproven, repeated: 10 * time.Minute},
		"a promoted replica":      {last: brokerapi.Unproven, repeated: Horizon},
		"a later entry survives":  {last: brokerapi.Survived, repeated: never},
		"the server has run on":   {reach: reach, idle: 2 * Horizon, watched: true, last: brokerapi.Unproven, repeated: never},
		"nobody saw when it ends": {reach: reach, idle: 2 * Horizon, last: brokerapi.Unproven, repeated: never, gaps: 1},
	} {
		t.Run(name, func(t *testing.T) {
			var r Record
			end := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
			for n := range 12 {
				until := end.Add(time.Duration(n-11) * 10 * time.Minute)
				r.AddPeriods([]Period{{Receipt: brokerapi.Receipt{Server: "a", Seq: uint64(n + 1)}, From: until.Add(-10 * time.Minute), Until: until, Hosts: "host"}}, until)
			}
			now := end.Add(c.idle)
			audit := func(fate brokerapi.Fate) (all []Audited) {
				for _, p := range r.Periods {
					all = append(all, Audited{p, brokerapi.Verdict{Fate: fate, Server: "b", Reach: c.reach}})
				}
				return all
			}
			if present := audit(brokerapi.Present); c.watched {
				if !r.AwaitsOutlived(present, now) {
					t.Error("an idle relay records nothing")
				}
				if r.Judge("host", present, now); r.AwaitsOutlived(audit(brokerapi.Present), now) {
					t.Error("an idle relay keeps writing")
				}
			}
			restarted := audit(brokerapi.Unproven)
			restarted[len(restarted)-1].Fate = c.last
			r.Judge("host", restarted, now)
			r.Expire("host", now)
			repeated := time.Duration(never)
			if resend, found := r.Resend(); found {
				repeated = end.Sub(resend.From)
			}
			if repeated != c.repeated || len(r.Gaps()) != c.gaps {
				t.Errorf("repeats %v, want %v; gaps %+v", repeated, c.repeated, r.Gaps())
			}
		})
	}
}

func TestJudge_KeepsAProofAgainstALaterAuditOfAnOlderCopy(t *testing.T) {
	t.Parallel()
	now := time.Now()
	asRead := Period{Server: "first", Seq: 7, From: now.Add(-time.Minute), Until: now.Add(-time.Minute)}
	for answering, forgotten := range map[string]bool{"second": false, "third": true} {
		r := Record{Periods: []Period{asRead}}
		r.Judge("", []Audited{{asRead, brokerapi.Verdict{Fate: brokerapi.Survived, Server: "second"}}}, now)
		r.Judge("", []Audited{{asRead, brokerapi.Verdict{Fate: brokerapi.Unproven, Server: answering}}}, now)
		if len(r.Periods) != 1 || r.Periods[0].Forgotten != forgotten {
			t.Errorf("the %s run has no proof: got %+v, want forgotten: %t", answering, r.Periods, forgotten)
		}
	}
}
