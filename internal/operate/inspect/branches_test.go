package inspect

import (
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/contract/stored/sourcereport"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

func branchedStatus(recorded string, r Relay, topics ...driver.TopicReport) *Status {
	r.Instance, r.Host, r.Lanes = "one", "h", 256
	s := &Status{Name: "shop", Relays: []Relay{r}, RelaysRead: true, Report: driver.Report{Topics: topics}}
	if recorded != "" {
		s.Branches = operate.BranchesOf([]storeapi.Control{onetopic.Record("orders", strings.Fields(recorded))})
	}
	for _, t := range topics {
		s.PendingEvents += t.PendingEvents
	}
	return s
}

func current(r selfreport.Report) Relay {
	r.Fleet = &selfreport.Announcement{}
	return Relay{report: r}
}

func concernsOf(s *Status) string {
	all := Assessment{LateAfter: time.Minute}
	all.AddStatus(s)
	var got []string
	for _, c := range all.Verdict().Concerns {
		got = append(got, c.Kind+": "+c.Text)
	}
	return strings.Join(got, "; ")
}

func TestVerdict_SaysWhatBranchesWaitFor(t *testing.T) {
	copies, whole := driver.TopicReport{Topic: "orders", Branch: "old", PendingEvents: 1}, driver.TopicReport{Topic: "orders", PendingEvents: 1}
	stranded := current(selfreport.Report{NoRoute: []string{naming.CopyTopic("orders", "old")}})
	const missing = `stuck: Events of topic "orders" wait for the branch "old", which no route has`
	for name, c := range map[string]struct {
		status *Status
		want   string
		fails  int
	}{
		"a removed branch": {branchedStatus("new", stranded, copies), missing, 1},
		"a renamed branch": {
			branchedStatus("old", stranded, copies, whole),
			missing + `; stuck: The new events of topic "orders" wait until its former branch "old" has no events left`, 2,
		},
		"its copies are cancelled": {branchedStatus("new", stranded, whole), "", 0},
	} {
		if got := concernsOf(c.status); got != c.want || len(c.status.Unassigned()) != c.fails {
			t.Errorf("%s: %q with %d failures, want %q with %d", name, got, len(c.status.Unassigned()), c.want, c.fails)
		}
	}
}

func TestNarrow_LeavesOutWhatOtherBranchesSufferFrom(t *testing.T) {
	for branch, want := range map[string]string{
		"search": `down: Destination "index" of broker "hooks" has been down for 1m30s; paused: The branch "search" was paused by ann`,
		"stream": "",
	} {
		down := selfreport.Outage{Broker: "hooks", Destination: "index", Seconds: 90, Topics: []string{naming.CopyTopic("orders", "search")}}
		s := branchedStatus("search stream", current(selfreport.Report{Outages: []selfreport.Outage{down}}),
			driver.TopicReport{Topic: "orders", PendingEvents: 1}, driver.TopicReport{Topic: "bills", PendingEvents: 10},
			driver.TopicReport{Topic: "orders", Branch: "search", PendingEvents: 100}, driver.TopicReport{Topic: "orders", Branch: "stream", PendingEvents: 100})
		s.Estimated = true
		s.AddPauses("", []storeapi.Control{{Kind: storeapi.ControlBranch, Name: naming.CopyTopic("", "search"), By: "ann"}, {Kind: "topic", Name: "bills"}})
		s.Narrow(branch)
		if got := concernsOf(s); got != want || s.PendingEvents != 101 {
			t.Errorf("%s: %q with %d pending events, want %q with 101", branch, got, s.PendingEvents, want)
		}
	}
}

func TestWhy_SaysWhatAnUnsplitEventWaitsFor(t *testing.T) {
	for want, r := range map[string]Relay{
		"unsplit":       current(selfreport.Report{}),
		"former_branch": current(selfreport.Report{NoRoute: []string{naming.CopyTopic("orders", "old")}}),
	} {
		s := branchedStatus("old", r)
		var got []string
		for _, reason := range branchReasons(Event{Topic: "orders"}, s.Branches, s.Relays, "one") {
			got = append(got, reason.Code)
		}
		if strings.Join(got, " ") != want || branchReasons(Event{Topic: "bills"}, s.Branches, s.Relays, "one") != nil {
			t.Errorf("%q, want %q, and nothing for another topic", got, want)
		}
	}
}

func TestVerdict_GoesByTheCallersRoutesUnlessARelayDelivers(t *testing.T) {
	const (
		missing = `stuck: Events of topic "orders" wait for the branch "old", which no route has`
		typo    = `stuck: No route matches topic "ordres"`
		both    = missing + "; " + typo
	)
	competing := current(selfreport.Report{NoRoute: []string{naming.CopyTopic("orders", "old")}})
	competing.Claim = spec.ClaimCompeting
	for name, c := range map[string]struct {
		change func(*Status)
		want   string
		fails  int
	}{
		"no relay":                 {func(s *Status) { s.Relays = nil }, "down: No relay serves this outbox; " + both, 1},
		"a dead relay":             {func(s *Status) { s.Relays[0].expired = true }, "down: The relay on h has been silent for 0s; " + both, 1},
		"a role that sees none":    {func(s *Status) { s.Relays, s.RelaysRead = nil, false }, both, 1},
		"no routes":                {func(s *Status) { s.Relays, s.Routed = nil, nil }, "down: No relay serves this outbox", 0},
		"a relay that has a route": {func(*Status) {}, "", 0},
		"a competing relay":        {func(s *Status) { s.Relays[0] = competing }, missing, 1},
	} {
		s := branchedStatus("new", current(selfreport.Report{}),
			driver.TopicReport{Topic: "orders", Branch: "old", PendingEvents: 1}, driver.TopicReport{Topic: "orders", Branch: "new", PendingEvents: 1},
			driver.TopicReport{Topic: "orders", Branch: "empty"}, driver.TopicReport{Topic: "ordres", PendingEvents: 1})
		s.Routed = func(topic, branch string) bool { return topic == "orders" && branch == "new" }
		c.change(s)
		if got := concernsOf(s); got != c.want || len(s.Unassigned()) != c.fails {
			t.Errorf("%s: %q with %d failures, want %q with %d", name, got, len(s.Unassigned()), c.want, c.fails)
		}
	}
}

func TestVerdict_NamesTheHandlerThatStopsAConsumersReading(t *testing.T) {
	const stopped = `The consumer has stopped reading for all handlers, because its backlog is full, and "billing" has the most events`
	for _, c := range []struct {
		full         bool
		branch, want string
		age          float64
	}{
		{full: true, branch: "billing", age: 1, want: "note: " + stopped},
		{full: true, branch: "billing", age: 60, want: "late: " + stopped},
		{full: true, age: 1, want: "note: The consumer has stopped reading, because it has max_backlog undelivered events"},
		{branch: "billing", age: 60},
	} {
		ctx := sourcereport.With(t.Context(), func() sourcereport.State { return sourcereport.State{Full: c.full} })
		var report selfreport.Report
		sourcereport.AddTo(ctx, &report)
		s := branchedStatus("billing mail", current(report),
			driver.TopicReport{Topic: "orders", Branch: "mail", PendingEvents: 1, OldestPendingSeconds: 2},
			driver.TopicReport{Topic: "orders", Branch: c.branch, PendingEvents: 99, OldestPendingSeconds: c.age})
		s.Narrow("mail") // the handler that suffers from it
		if got := concernsOf(s); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}
