//go:build linux

package chaos

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// revision is what a deployment runs: a program, and the settings of its only route.
type revision struct{ program, route string }

// deployment keeps two relays with default settings, and replaces them as the Helm chart does.
type deployment struct {
	*stage
	base string     // the databases and the brokers
	pods []*process // those that run, the oldest first
}

func newDeployment(s *stage, first revision) *deployment {
	settings, err := os.ReadFile(s.relays[0].config)
	testutil.Must(s, err)
	d := &deployment{stage: s, base: fmt.Sprintf("%s\nbrokers: [{name: default, url: %q}, {name: hook, url: %q, options: {allow_private: 127.0.0.0/8}}]",
		regexp.MustCompile(`databases: .*`).Find(settings), s.nats.URL(), s.hook.url())}
	s.relays = nil
	d.surge(first)
	d.surge(first)
	return d
}

// surge starts a relay, and returns when it is ready.
func (d *deployment) surge(to revision) {
	p := d.start(to)
	d.until(p.name+" is ready", p.ready)
}

func (d *deployment) start(to revision) *process {
	name := fmt.Sprint("pod-", len(d.relays))
	d.note("%s starts with %+v", name, to)
	p := newProcess(d.T, d.dir, name, fmt.Sprintf("%s\nroutes: [{headers: {relay: %s}, %s}]\nadmin: {listen: \"127.0.0.1:0\"}\n", d.base, name, to.route))
	p.program = to.program
	d.relays, d.pods = append(d.relays, p), append(d.pods, p)
	p.start()
	return p
}

// replace stops the pod i after it has run beside its successor for long enough to hand over lanes.
func (d *deployment) replace(i int, to revision) {
	d.surge(to)
	time.Sleep(d.plan.lease * 3 / 10)
	d.note("%s stops", d.pods[i].name)
	d.stop(d.pods[i])
	d.pods = slices.Delete(d.pods, i, i+1)
	d.goesOn("the stream", d.follow, 50)
}

func (d *deployment) roll(to revision) {
	d.replace(0, to)
	d.replace(0, to)
}

func (p *process) ready() bool {
	log, err := os.ReadFile(p.log)
	testutil.Must(p.t, err)
	address := adminAddress.FindSubmatch(log[p.from:])
	if address == nil {
		return false
	}
	client := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(string(address[1]) + "/readyz")
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// rolloutPlan has a steady load that a webhook keeps up with.
var rolloutPlan = plan{relays: 1, writers: 2, rest: 100 * time.Millisecond, defaults: true}

const withHook = "branches: [{name: stream}, {name: hook, broker: hook}]"

// Each change of the table in docs/guides/changing-routes.md is undone halfway, and then rolled out.
func TestRollout_EachChangeOfBranches(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachStore(t, rolloutPlan, func(s *stage) {
		var current revision
		d := newDeployment(s, current)
		stop := s.write(s.plan.writers)
		s.flow(50)
		change := func(route string) (rolled period) {
			d.replace(0, revision{route: route})
			d.replace(1, current)
			current.route, rolled.from = route, time.Now()
			d.roll(current)
			return period{rolled.from, time.Now()}
		}
		change("branches: [{name: stream}]")
		added := change(withHook)
		change("branches: [{name: stream}, {name: partner, broker: hook, formerly: hook}]")
		retired := change("branches: [{name: stream}, {name: partner, broker: hook, formerly: hook, retired: true}]")
		change("branches: [{name: stream}]")
		change("formerly: stream")

		s.hook.temporary = true
		s.finish(stop)
		s.checkWaits(s.takeoverBound())
		s.checkNoHoles(added, retired)
	})
}

// checkNoHoles wants at the webhook an unbroken run of each key's events, which begins in the rollout
// that has added its branch, and lasts into the one that has retired it.
func (s *stage) checkNoHoles(added, retired period) {
	s.Helper()
	type line struct{ topic, key string }
	facts, seen, versions := s.committed(), map[string]bool{}, map[line][]int64{}
	for _, m := range s.hook.read() {
		if m.at.Before(added.from) {
			s.Fatalf("a rollout that was undone has sent %v", m)
		}
		seen[m.id] = true
		if f := facts[m.id]; f.version > 0 {
			versions[line{f.topic, f.key}] = append(versions[line{f.topic, f.key}], f.version)
		}
	}
	for id, f := range facts {
		got, committed := versions[line{f.topic, f.key}], s.ledger.commits[id]
		enclosed := len(got) > 0 && slices.Min(got) < f.version && f.version < slices.Max(got)
		if !seen[id] && (enclosed || f.due == nil && committed.After(added.to) && committed.Before(retired.from)) {
			s.Fatalf("the webhook lacks the event %s, %+v, committed at %v", id, f, committed)
		}
	}
}

// takeoverBound is the longest takeover that docs/guarantees.md names, on an overloaded machine.
func (s *stage) takeoverBound() time.Duration {
	if s.mongo != nil {
		return s.plan.lease
	}
	return 2800 * time.Millisecond
}

// checkWaits fails if an event was first delivered more than bound after it was committed and due.
func (s *stage) checkWaits(bound time.Duration) {
	s.Helper()
	facts, seen := s.committed(), map[string]bool{}
	var slowest message
	var longest time.Duration
	late := 0
	for _, m := range s.read() {
		since, known := s.ledger.commits[m.id]
		if !known || seen[m.id] {
			continue
		}
		if seen[m.id] = true; facts[m.id].due != nil && facts[m.id].due.After(since) {
			since = *facts[m.id].due
		}
		wait := m.at.Sub(since)
		if wait > bound {
			late++
		}
		if wait > longest {
			slowest, longest = m, wait
		}
	}
	s.Logf("events=%d longest_wait=%v bound=%v", len(seen), longest.Round(time.Millisecond), bound)
	if late > 0 || len(seen) == 0 {
		s.Errorf("%d of %d events waited for more than %v, and longest %v", late, len(seen), bound, slowest)
	}
}
