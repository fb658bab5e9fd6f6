package inspect

import (
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/relay/driver"
)

func TestStatus_NotesALackedBranchWhileNothingWaits(t *testing.T) {
	lacking := Relay{report: selfreport.Report{Fleet: &selfreport.Announcement{Lacks: []string{naming.CopyTopic("orders", "b")}}}}
	s := branchedStatus("a b", lacking)
	if got := concernsOf(s); !strings.HasPrefix(got, `note: No route has the branch "b" of topic "orders"`) || len(s.Unassigned()) > 0 {
		t.Errorf("the concerns %q and the failures %+v", got, s.Unassigned())
	}
}

func TestWhy_NamesALackedBranch(t *testing.T) {
	lacking := Relay{report: selfreport.Report{Fleet: &selfreport.Announcement{Lacks: []string{naming.CopyTopic("orders", "b")}}}}
	s := branchedStatus("a b", lacking)
	got := branchReasons(Event{Topic: "orders"}, s.Branches, s.Relays, "one")
	if len(got) != 1 || got[0].Code != "no_route" || !strings.Contains(got[0].Text, `the branch "b"`) || !strings.Contains(got[0].Hint, "formerly: b") {
		t.Errorf("%+v", got)
	}
	for _, e := range []Event{{Topic: "bills"}, {Topic: "orders", Branch: "a"}} {
		if got := branchReasons(e, s.Branches, s.Relays, "one"); got != nil {
			t.Errorf("%+v for %+v", got, e)
		}
	}
}

func TestStatus_FailsWhileNoLiveRelayCanDeliver(t *testing.T) {
	outage := []selfreport.Outage{downFor("orders")}
	for want, report := range map[string]selfreport.Report{
		`No route has the branch "b" of topic "orders"`: {Fleet: &selfreport.Announcement{Lacks: []string{naming.CopyTopic("orders", "b")}}},
		`No route matches topic "orders"`:               {Fleet: &selfreport.Announcement{}, NoRoute: []string{"orders"}},
		"cannot deliver what an earlier relay did":      {Fleet: &selfreport.Announcement{Failed: "400"}, Outages: outage},
	} {
		s := branchedStatus("", Relay{report: report}, driver.TopicReport{Topic: "orders", PendingEvents: 1})
		if got := s.Unassigned(); len(got) != 1 || !strings.Contains(got[0].Text, want) || strings.Count(concernsOf(s), want) != 1 {
			t.Errorf("%+v and the concerns %q, want %q once", got, concernsOf(s), want)
		}
		if got := branchedStatus("", Relay{report: report}, driver.TopicReport{Topic: "bills", PendingEvents: 1}).Unassigned(); len(got) > 0 {
			t.Errorf("%+v, although no event of the topic waits", got)
		}
	}

	s := branchedStatus("", current(selfreport.Report{Outages: outage}), driver.TopicReport{Topic: "orders", PendingEvents: 1})
	if got := s.Unassigned(); len(got) > 0 {
		t.Errorf("%+v for a mere outage", got)
	}
	s.Relays = append(s.Relays, Relay{Lanes: 1, report: selfreport.Report{Fleet: &selfreport.Announcement{Failed: "400"}, Outages: outage}})
	if got := s.Unassigned(); len(got) > 0 {
		t.Errorf("%+v beside a good relay", got)
	}
}

func TestStatus_NamesTheHolderOfALockedRow(t *testing.T) {
	s := branchedStatus("", current(selfreport.Report{Locks: []selfreport.Lock{{Topic: "orders", Keys: 2, Holder: "pid 7"}}}))
	if got := concernsOf(s); !strings.HasPrefix(got, `stuck: A lock holds up 2 keys of topic "orders"`) || lockedRows(s.Relays)[0].Cause != "a row is locked by pid 7" {
		t.Errorf("%q, %+v", got, lockedRows(s.Relays))
	}
}

func TestStatus_ShowsTroubleOfBackgroundWork(t *testing.T) {
	report := selfreport.Report{Locks: []selfreport.Lock{{Holder: "pid 7"}}, Remarks: []selfreport.Remark{{Problem: "the clean-up is delayed"}}}
	got := concernsOf(branchedStatus("", current(report)))
	if !strings.Contains(got, "stuck: A lock holds up scheduled events") || !strings.Contains(got, "note: The clean-up is delayed") {
		t.Errorf("%q", got)
	}
}

func TestStatus_SelectsOnlyTheCopiesOfALackedBranch(t *testing.T) {
	fleet := &selfreport.Announcement{Lacks: []string{naming.CopyTopic("orders", "b"), naming.CopyTopic("orders", "c")}, Carries: []string{"orders"}}
	s := branchedStatus("a b c", Relay{report: selfreport.Report{Fleet: fleet}}, driver.TopicReport{Topic: "orders", Branch: "c", PendingEvents: 1})
	if got := s.Unassigned(); len(got) != 1 || got[0].Branch != "c" {
		t.Errorf("%+v", got)
	}
}

func TestStatus_PicksNoneOfSeveralLackedBranches(t *testing.T) {
	fleet := &selfreport.Announcement{Lacks: []string{naming.CopyTopic("orders", "b"), naming.CopyTopic("orders", "c")}, Carries: []string{"orders"}}
	counted := branchedStatus("a b c", Relay{report: selfreport.Report{Fleet: fleet}},
		driver.TopicReport{Topic: "orders", Branch: "b", PendingEvents: 1}, driver.TopicReport{Topic: "orders", Branch: "c", PendingEvents: 1})
	estimated := branchedStatus("a b c", Relay{report: selfreport.Report{Fleet: fleet}})
	estimated.Estimated, estimated.TopicsCut = true, true
	for _, got := range [][]Concern{counted.Unassigned(), estimated.Unassigned()} {
		if len(got) != 1 || got[0].Branch != "" || !got[0].Shared {
			t.Errorf("status would offer to cancel what this selects: %+v", got)
		}
	}
}

func TestStatus_BlamesNoTopicForALockOrALackedBranch(t *testing.T) {
	report := selfreport.Report{
		Fleet: &selfreport.Announcement{Lacks: []string{naming.CopyTopic("orders", "b")}},
		Locks: []selfreport.Lock{{Topic: "orders", Keys: 1}, {Topic: naming.CopyTopic("orders", "a"), Keys: 1}},
	}
	s := branchedStatus("a b", Relay{report: report}, driver.TopicReport{Topic: "orders", PendingEvents: 1})
	got := append(s.Unassigned(), lockedRows(s.Relays)...)
	if len(got) != 3 || slices.ContainsFunc(got, func(c Concern) bool { return !c.Shared }) {
		t.Errorf("status would offer to cancel all that these select: %+v", got)
	}
}
