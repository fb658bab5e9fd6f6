package inspect

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
)

func reporting(o Outbox, outages ...selfreport.Outage) Relay {
	report := o.ownPart(selfreport.Report{Outages: outages})
	return Relay{Instance: "one", Host: "h", Lanes: 1, report: report}
}

func downFor(topic string) selfreport.Outage {
	return selfreport.Outage{Broker: "bus", Destination: topic, Seconds: 90, Topics: []string{topic}}
}

func TestVerdict_WeighsTheReportsOfRelays(t *testing.T) {
	a, b := reporting(Outbox{}, downFor("a")), reporting(Outbox{}, downFor("b"))
	standby, dead, unreadable := a, a, a
	standby.Lanes, dead.expired, dead.SilentSeconds = 0, true, 60
	unreadable.report, unreadable.unreadable = selfreport.Report{}, errors.New("its report is damaged")
	for want, relays := range map[string][]Relay{
		`down: Destination "a" of broker "bus" has been down for 1m30s`:                             {a, a},
		`down: 2 destinations of broker "bus" have been down for up to 1m30s`:                       {a, b},
		"unknown: The state of the relay on h is unknown":                                           {unreadable},
		"down: The relay on h has been silent for 1m":                                               {dead},
		`standby: The standby relay on h has not reached destination "a" of broker "bus" for 1m30s`: {standby, {Lanes: 1}},
		"": {reporting(Outbox{}, downFor("emptied"))},
	} {
		all := Assessment{LateAfter: time.Minute}
		all.AddStatus(&Status{Name: "shop", Relays: relays, RelaysRead: true, Report: driver.Report{
			PendingEvents: 2, Topics: []driver.TopicReport{{Topic: "a", PendingEvents: 1}, {Topic: "b", PendingEvents: 1}},
		}})
		var got []string
		for _, c := range all.Verdict().Concerns {
			got = append(got, c.Kind+": "+c.Text)
		}
		if strings.Join(got, "; ") != want {
			t.Errorf("concerns %q, want %q", got, want)
		}
	}
}

func TestWhy_NamesOnlyTheDestinationOfTheEvent(t *testing.T) {
	r := reporting(Outbox{Hub: "hub", Backend: sqlops.New(nil, outbox.Postgres, outbox.Names{Schema: "mine"})}, downFor("other/b"), downFor("mine/a"),
		selfreport.Outage{Destination: "shard", Keys: map[string][]string{"mine/c": {naming.HashKey("k")}}})
	for e, want := range map[Event]string{{Topic: "a"}: "mine/a", {Topic: "b"}: "", {Topic: "c", Key: "k"}: "shard", {Topic: "c", Key: "j"}: ""} {
		var got []string
		for _, reason := range reportedReasons(e, []Relay{r}, "one") {
			got = append(got, strings.Split(reason.Text, `"`)[1])
		}
		if strings.Join(got, " ") != want || reportedReasons(e, []Relay{r}, "another owner") != nil {
			t.Errorf("topic %q, key %q: %q, want %q from the lane's owner alone", e.Topic, e.Key, got, want)
		}
	}
}

func TestVerdict_ListsTheDistinctCausesOfOneBroker(t *testing.T) {
	for causes, want := range map[string]string{
		"full full":         `topic "0": full`,
		"full full missing": `topic "0": full; topic "2": missing`,
		"a b c d e f g":     `topic "0": a; topic "1": b; topic "2": c; topic "3": d; topic "4": e; and 2 more`,
	} {
		var all Assessment
		for i, cause := range strings.Fields(causes) {
			o := downFor(fmt.Sprint(i))
			o.Cause, o.Hint = fmt.Sprintf("topic %q: %s", o.Destination, cause), "fix "+cause
			all.AddReport("shop", selfreport.Report{Outages: []selfreport.Outage{o}})
		}
		got := all.Verdict().Concerns
		if len(got) != 1 || got[0].Cause != want || strings.Count(got[0].Hint, "fix ") != strings.Count(want, "topic") {
			t.Errorf("%+v, want one concern with a hint for each of: %s", got, want)
		}
	}
}
