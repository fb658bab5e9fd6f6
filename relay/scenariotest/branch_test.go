package scenariotest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/branchrecord"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// branchTo returns a branch that sends to the destination of its name.
func branchTo(name string) relay.Branch {
	return relay.Branch{Name: name, Route: relay.Route{Destination: name}}
}

func routed(routes ...relay.Route) func(*relay.Config) {
	return func(c *relay.Config) { c.Routes = routes }
}

func branched(branches ...relay.Branch) func(*relay.Config) {
	return routed(relay.Route{Branches: branches})
}

// inBubble runs a parallel test in simulated time.
func inBubble(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	synctest.Test(t, test)
}

// at returns the payloads that a destination has accepted.
func (w *world) at(destination string) (payloads []string) {
	for _, a := range w.broker.At(destination) {
		payloads = append(payloads, string(a.Payload))
	}
	return payloads
}

func (w *world) wantAt(destination string, payloads ...string) {
	w.t.Helper()
	if got := w.at(destination); !slices.Equal(got, payloads) {
		w.t.Errorf("at %s: %q, want %q", destination, got, payloads)
	}
}

// checkAt is check for one destination.
func (w *world) checkAt(destination string, keys []string, n int) {
	w.t.Helper()
	next := map[string]int{}
	for _, a := range w.broker.At(destination) {
		if want := fmt.Sprintf("%s %d", a.Key, next[a.Key]); string(a.Payload) != want {
			w.t.Fatalf("at %s: %q, want %q", destination, a.Payload, want)
		}
		next[a.Key]++
	}
	for _, k := range keys {
		if next[k] != n {
			w.t.Fatalf("at %s: %d events of key %q, want %d", destination, next[k], k, n)
		}
	}
	if v := w.broker.Violations(); len(v) > 0 {
		w.t.Errorf("contract broken: %v", v[0])
	}
}

// outageAt makes a destination unavailable while the returned flag is set, as it is at first.
func (w *world) outageAt(destination string) *atomic.Bool {
	down := new(atomic.Bool)
	down.Store(true)
	w.broker.Configure(func(c *memory.ServerConfig) {
		c.Verdict = func(e relay.Event) error {
			if e.Destination == destination && down.Load() {
				return relay.Unavailable(errDown)
			}
			return nil
		}
	})
	return down
}

func (w *world) drainWith(change ...func(*relay.Config)) relay.DrainReport {
	w.t.Helper()
	report, err := w.relay(change...).Drain(w.t.Context())
	testutil.Must(w.t, err)
	return report
}

// noStoredForm fails if what people see has the mark of a copy's topic.
func noStoredForm(t *testing.T, shown any) {
	t.Helper()
	text, err := json.Marshal(shown)
	if testutil.Must(t, err); strings.Contains(string(text), `\u001f`) || strings.Contains(string(text), `x1f`) {
		t.Errorf("the stored form is shown: %s", text)
	}
}

func TestBranches_NewRefusesWhatCannotWork(t *testing.T) {
	t.Parallel()
	named := func(name string, r relay.Route) relay.Branch { return relay.Branch{Name: name, Route: r} }
	also := func(change func(*relay.Config)) func(*relay.Config) {
		return func(c *relay.Config) { branched(branchTo("a"))(c); change(c) }
	}
	for want, change := range map[string]func(*relay.Config){
		`branches[0].name: "" is not a name`:        branched(branchTo("")),
		`branches[0].name: "a,b" is not a name`:     branched(branchTo("a,b")),
		`nnnn" is not a name of 1 to 64`:            branched(branchTo(strings.Repeat("n", 65))),
		`branches[1].name: "a" is used twice`:       branched(branchTo("a"), branchTo("a")),
		`branches[1].formerly: "a" is used twice`:   branched(branchTo("a"), named("b", relay.Route{Formerly: []string{"a"}})),
		`routes[0].formerly: "a b" is not a name`:   routed(relay.Route{Formerly: []string{"a b"}}),
		`routes[0].formerly: a route with branches`: also(func(c *relay.Config) { c.Routes[0].Formerly = []string{"b"} }),
		`a branch cannot have branches`:             branched(named("a", relay.Route{Branches: []relay.Branch{branchTo("b")}})),
		`a branch has the topic`:                    branched(named("a", relay.Route{Topic: "t"})),
		`branches[0].broker: no broker is named`:    branched(named("a", relay.Route{Broker: "gone"})),
		`branches[0].on_failure`:                    branched(named("a", relay.Route{OnFailure: "shrug"})),
		`branches[0].name: 1 byte too long`:         also(func(c *relay.Config) { c.Routes[0].Topic = strings.Repeat("t", 253) + "*" }),
		`use claim: lanes`:                          also(func(c *relay.Config) { c.Databases[0].Claim = relay.ClaimCompeting }),
		`use "postrider capture"`:                   also(func(c *relay.Config) { c.Databases[0].Store = struct{ relay.Store }{c.Databases[0].Store} }),
	} {
		w := newWorld(t, memory.ServerConfig{})
		cfg := relay.Config{Databases: []relay.Database{{Name: "db", Store: w.db}}, Brokers: map[string]relay.Broker{"default": w.broker}}
		change(&cfg)
		_, atStart := relay.New(cfg)
		_, atReload := w.relay().Reload(func() (relay.Config, error) { return cfg, nil })
		if !strings.Contains(fmt.Sprint(atStart), want) || !strings.Contains(fmt.Sprint(atReload), want) {
			t.Errorf("want %s, got %v and %v", want, atStart, atReload)
		}
	}
}

func TestBranches_TakeTheSettingsOfTheirRoute(t *testing.T) {
	t.Parallel()
	w := newWorld(t, memory.ServerConfig{})
	r := w.relay(func(c *relay.Config) {
		c.Brokers = map[string]relay.Broker{"one": w.broker, "two": w.broker}
		c.Routes = []relay.Route{{Topic: "t", Broker: "one", Format: "raw", MaxAttempts: 3, Drop: true, Branches: []relay.Branch{
			{Name: "a"}, {Name: "b", Route: relay.Route{Broker: "two", MaxAttempts: 5}},
		}}, {Drop: true}}
	})
	routes := r.Routes()
	if len(routes) != 2 || len(routes[0].Branches) != 2 {
		t.Fatalf("%+v", routes)
	}
	a, b := routes[0].Branches[0], routes[0].Branches[1]
	if a.Broker != "one" || a.MaxAttempts != 3 || a.Drop || a.Topic != "" || b.Broker != "two" || b.MaxAttempts != 5 || b.Format != "raw" {
		t.Errorf("%+v\n%+v", a, b)
	}
}

func TestBranches_EachGetsTheEventsThatMeetItsConditions(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{Dedup: time.Hour, Mixes: true})
		write := func(body, typ string, headers map[string]string) relay.Row {
			return w.db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: "k"}, Type: typ, Headers: headers, Payload: []byte(body)})[0]
		}
		first := write("1", "paid", map[string]string{"region": "eu-west"})
		write("2", "sent", nil)
		write("3", "paid.late", map[string]string{"region": "us"})
		write("4", "sent", map[string]string{"region": "eu"})
		paid, eu, retired, noise := branchTo("paid"), branchTo("eu"), branchTo("retired"), branchTo("noise")
		paid.Type, eu.WhenHeaders, retired.Retired = "paid*", map[string]string{"region": "eu*"}, true
		noise.Type, noise.Drop = "paid.late", true
		r := w.relay(routed(relay.Route{Drop: true, Branches: []relay.Branch{paid, eu, retired, noise}}))
		report, err := r.Drain(t.Context())
		if err != nil || report.Delivered != 4 || report.Dropped != 2 || len(report.Left) > 0 {
			t.Errorf("%+v, %v", report, err)
		}
		w.wantAt("paid", "1", "3")
		w.wantAt("eu", "1", "4")
		w.empty()
		if e := w.broker.At("eu")[0]; len(w.broker.Log()) != 4 || e.Topic != "orders" || e.Identity != first.EventID.String() || e.DedupID != e.Identity+"@branch=eu" {
			t.Errorf("%+v", w.broker.Log())
		}
		for _, d := range w.db.Delivered() {
			if dropped := d.Topic == "orders" || d.Topic == naming.CopyTopic("orders", "noise"); dropped != (d.LastError == storeapi.DroppedNote) {
				t.Errorf("history: %+v", d)
			}
		}
		s := r.Status(t.Context()).Databases[0]
		if len(s.Dropped) != 2 || !slices.Contains(s.Dropped, relay.DropCount{Topic: "orders", Branch: "noise", Count: 1}) ||
			!slices.Contains(s.Delivered, relay.TypeCount{Topic: "orders", Branch: "eu", Type: "sent", Count: 1}) ||
			s.Counts.Split != 3 || s.Counts.Attempts != 4 || s.Counts.Missed != 0 {
			t.Errorf("%+v", s)
		}
	})
}

func TestDrop_NeedsNoSplitterNoBrokerAndNoRate(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode func(*relay.Config)) {
		w := newWorld(t, memory.ServerConfig{})
		w.write("debug", keys(5), 20)
		w.write("orders", keys(1), 1)
		began := time.Now()
		report := w.drainWith(mode, routed(relay.Route{Topic: "debug", Broker: "none", Drop: true}, relay.Route{}), func(c *relay.Config) {
			type claimer interface {
				relay.Store
				storeapi.Claimer
				storeapi.Tailer
			}
			c.Databases[0].Store, c.MaxRate = struct{ claimer }{w.db}, 10
		})
		if report.Dropped != 100 || report.Delivered != 1 || len(report.Left) > 0 || time.Since(began) > 5*time.Second {
			t.Errorf("%+v after %v", report, time.Since(began))
		}
		w.check(keys(1), 1)
		if w.empty(); len(w.db.Delivered()) != 101 {
			t.Errorf("%d rows in the history", len(w.db.Delivered()))
		}
	})
}

func TestBranches_AnEventThatCannotBeCopiedHoldsOnlyItsKey(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("t", 253)
	for cause, bad := range map[string]relay.Row{
		"no branch takes the event":    {Key: relay.Key{Topic: "t", Key: "bad"}, Type: "other"},
		"too long for its branches":    {Key: relay.Key{Topic: long, Key: "bad"}},
		"refuses the event's copy for": {Key: relay.Key{Topic: "t", Key: "bad"}, ContentType: "refused"},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			w.db = memory.New(memory.Config{CheckCopy: func(r relay.Row) error {
				if r.ContentType == "refused" && r.Topic == naming.CopyTopic("t", "b") {
					return errRefused
				}
				return nil
			}})
			a, b := branchTo("a"), branchTo("b")
			if bad.Type != "" {
				a.Type, b.Type = "good", "good"
			}
			w.db.Insert(bad, relay.Row{Key: bad.Key, Type: "good"})
			for _, topic := range []string{"t", long[1:]} {
				w.db.Insert(relay.Row{Key: relay.Key{Topic: topic, Key: "k"}, Type: "good", Payload: []byte("good")})
			}
			report := w.drainWith(branched(a, b))
			w.wantAt("a", "good", "good")
			w.wantAt("b", "good", "good")
			if held := w.db.Held(); len(held) != 2 || !strings.Contains(held[0].LastError, cause) || len(report.Left) != 1 {
				t.Errorf("%s: held %+v, left %+v", cause, held, report.Left)
			}
		})
	}
}

func TestBranches_AFailingSplitUsesNoAttemptAndIsReported(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.node(fault.Script{{Method: "Split", Fault: fault.Fault{Err: errclass.Trouble(errRefused, "database: read only")}}}.Plan(),
			routed(relay.Route{Topic: "plain"}, relay.Route{MaxAttempts: 1, Branches: []relay.Branch{branchTo("a")}}))
		w.write("orders", keys(5), 5)
		w.put("plain", "k", "plain")
		for range 60 {
			time.Sleep(time.Second)
			if s := n.status(); !strings.Contains(s.Error, `copy events of topic "orders"`) || len(s.Destinations) > 0 {
				t.Fatalf("%+v", s)
			}
		}
		if calls := n.in.Calls("Split"); calls > 130 || len(w.db.Held())+len(w.db.Dead()) > 0 || !w.has("plain") {
			t.Errorf("%d calls, held %v", calls, w.db.Held())
		}
		n.in.Use(nil)
		w.drained(2 * time.Second)
		if w.checkAt("a", keys(5), 5); n.status().Error != "" {
			t.Error(n.status().Error)
		}
	})
}

// slowAt is a broker at which one destination takes long for each call.
type slowAt struct {
	*memory.Broker
	destination string
	takes       time.Duration
}

func (s slowAt) Publish(ctx context.Context, events []relay.Event) []error {
	if events[0].Destination == s.destination {
		select {
		case <-time.After(min(s.takes*time.Duration(len(events)), time.Hour)):
		case <-ctx.Done():
		}
	}
	return s.Broker.Publish(ctx, events)
}

// Both branches have one broker, which calls all of its destinations one and mixes them.
func TestBranches_OneInTroubleDelaysNoOther(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	for trouble, takes := range map[string]time.Duration{"down": 0, "paused": 0, "slow": 200 * time.Millisecond, "hangs": time.Hour} {
		t.Run(trouble, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{Mixes: true})
				w.outageAt("bad").Store(trouble == "down")
				if trouble == "paused" {
					w.db.Pause(storeapi.Control{Kind: storeapi.ControlBranch, Name: naming.CopyTopic("orders", "bad")})
				}
				var log testutil.Buffer
				n := w.node(nil, branched(branchTo("bad"), branchTo("good")), func(c *relay.Config) {
					c.Brokers["default"] = slowAt{w.broker.Connect(), "bad", takes}
					c.Databases[0].Batch, c.Memory, c.Logger = 50, 1<<20, log.Logger()
				})
				put := func(i int) {
					for _, k := range keys(20) {
						w.db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: k}, Payload: fmt.Appendf(nil, "%s %d", k, i), Headers: map[string]string{"pad": strings.Repeat(".", 4000)}})
					}
				}
				for i := range 50 {
					put(i)
				}
				for i := 50; i < 60; i++ {
					time.Sleep(5 * time.Second)
					w.checkAt("good", keys(20), i)
					put(i)
					if s := n.status(); s.MemoryBytes > 1<<20 || s.InMemory > 5*50 {
						t.Errorf("%d events with %d bytes in memory", s.InMemory, s.MemoryBytes)
					}
				}
				s := n.status()
				s.Relays = nil // their lines are for each other
				noStoredForm(t, []any{s, log.String()})
				if down := trouble == "down" || trouble == "hangs"; down && (len(s.Destinations) != 1 || s.Destinations[0].Branch != "bad") {
					t.Errorf("%+v", s.Destinations)
				}
			})
		})
	}
}

func TestBranches_CopiesFollowTheirSplitAtOnce(t *testing.T) {
	t.Parallel()
	for _, read := range []string{relay.ReadPoll, relay.ReadTail} {
		for _, fetch := range []time.Duration{0, 25 * time.Millisecond} { // a slow fetch brings floors into use
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				n := w.node(fault.Script{{Method: "Fetch", Fault: fault.Fault{Before: fetch}}}.Plan(), branched(branchTo("a"), branchTo("b")),
					func(c *relay.Config) { c.Databases[0].Read, c.Databases[0].PollInterval = read, 5*time.Second })
				for i := range 20 {
					time.Sleep(3 * time.Second)
					w.put(fmt.Sprint("topic ", i%3), "k", fmt.Sprint("k ", i))
					time.Sleep(500 * time.Millisecond)
					w.checkAt("b", []string{"k"}, i+1)
				}
				if fetch > 0 && read == relay.ReadPoll && n.in.Calls("Floors") == 0 || n.in.Calls("SetBranches") != 3 {
					t.Errorf("%s: %d calls for floors, %d for records", read, n.in.Calls("Floors"), n.in.Calls("SetBranches"))
				}
			})
		}
	}
}

func TestBranches_Pauses(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		kind, name, shown string
		a, b              int
	}{
		{"topic", "s/t", "topic s/t", 0, 0},
		{"topic", "*/t", "topic */t", 0, 0},
		{storeapi.ControlBranch, naming.CopyTopic("s/t", "a"), "branch a of topic s/t", 0, 1},
		{storeapi.ControlBranch, naming.CopyTopic("*/t", "a"), "branch a of topic */t", 0, 1},
		{storeapi.ControlBranch, naming.CopyTopic("*/", "b"), "branch b", 1, 0},
		{storeapi.ControlBranch, naming.CopyTopic("", "b"), "branch b", 1, 0},
		{storeapi.ControlBranch, naming.CopyTopic("other/t", "a"), "branch a of topic other/t", 1, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			w.db.Insert(relay.Row{Key: relay.Key{Topic: naming.CopyTopic("s/t", "a")}}, relay.Row{Key: relay.Key{Topic: naming.CopyTopic("s/t", "old")}})
			w.db.Pause(storeapi.Control{Kind: test.kind, Name: test.name})
			b := branchTo("b")
			b.Formerly = []string{"old"}
			config := []func(*relay.Config){branched(branchTo("a"), b), func(c *relay.Config) { c.Databases[0].Store = manySchemas{Store: w.db} }}
			report := w.drainWith(config...)
			if len(w.at("a")) != test.a || len(w.at("b")) != test.b || len(report.Left) != 1 || report.Left[0].What != test.shown {
				t.Errorf("%+v: %d at a, %d at b, left %+v", test, len(w.at("a")), len(w.at("b")), report.Left)
			}
			w.db.Resume(test.kind, test.name)
			w.put("s/t", "k", "new")
			if report = w.drainWith(config...); len(w.broker.Log()) != 4 || len(report.Left) > 0 || w.broker.Log()[3].Topic != "t" {
				t.Errorf("%+v: after the pause: %+v, %+v", test, report, w.broker.Log())
			}
		})
	}
}

func TestBranches_HaveTheirOwnExpiryPayloadAndDeadLetters(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{Verdict: func(e relay.Event) error {
			if e.Destination == "picky" {
				return relay.Permanent(errRefused)
			}
			return nil
		}})
		w.db = memory.New(memory.Config{Resolve: func(_ context.Context, query string, rows []relay.Row, answer func(storeapi.RowID, []byte) error) (err error) {
			for _, r := range rows {
				err = errors.Join(err, answer(r.ID, []byte(query)))
			}
			return err
		}})
		w.put("t", "k", "old")
		w.db.Insert(relay.Row{Key: relay.Key{Topic: "t", Key: "k"}, Payload: []byte("scheduled"), Available: time.Now().Add(time.Hour)})
		time.Sleep(30 * time.Minute)
		patient, resolved, picky := branchTo("patient"), branchTo("resolved"), branchTo("picky")
		patient.ExpireAfter, resolved.Resolve, picky.OnFailure = 24*time.Hour, "fresh", relay.OnFailureDeadLetter
		w.node(nil, routed(relay.Route{ExpireAfter: time.Minute, Branches: []relay.Branch{branchTo("hasty"), patient, resolved, picky}}),
			func(c *relay.Config) { c.Databases[0].PollInterval, c.Lease = time.Minute, time.Minute })
		time.Sleep(29 * time.Minute)
		w.wantAt("patient", "old")
		w.drained(2 * time.Minute)
		w.wantAt("patient", "old", "scheduled")
		w.wantAt("hasty", "scheduled")
		w.wantAt("resolved", "fresh")
		if dead := w.db.Dead(); len(dead) != 4 || dead[3].Topic != naming.CopyTopic("t", "picky") {
			t.Errorf("%+v", dead)
		}
	})
}

func TestBranches_ManyBranchesAndManyTopics(t *testing.T) {
	t.Parallel()
	for _, size := range []struct{ topics, branches, events int }{{1, 100, 20}, {1000, 2, 2}} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			if size.topics > 1 {
				tier.Full(t)
			}
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{PerCall: time.Millisecond})
				var branches []relay.Branch
				for _, name := range keys(size.branches) {
					branches = append(branches, branchTo(name))
				}
				for _, topic := range keys(size.topics) {
					w.write(topic, []string{topic}, size.events)
				}
				in := fault.New(nil)
				report := w.drainWith(branched(branches...), func(c *relay.Config) { c.Databases[0].Store = fault.NewStore(w.db, in) })
				if int(report.Delivered) != size.topics*size.branches*size.events || len(report.Left) > 0 {
					t.Fatalf("%+v", report)
				}
				for _, b := range branches {
					w.checkAt(b.Name, keys(size.topics), size.events)
				}
				if in.Calls("SetBranches") > 2 || in.Calls("Split") > 10 || in.Calls("Fetch") > 100 {
					t.Errorf("%d records, %d splits, %d fetches", in.Calls("SetBranches"), in.Calls("Split"), in.Calls("Fetch"))
				}
			})
		})
	}
}

func TestBranches_PreviewListsEachCopy(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		for _, e := range [][2]string{{"orders", "paid"}, {"orders", "other"}, {"debug", ""}, {naming.CopyTopic("plain", "gone"), ""}, {"plain", ""}} {
			w.db.Insert(relay.Row{Key: relay.Key{Topic: e[0], Key: "k"}, Type: e[1]})
		}
		w.db.Pause(onetopic.Record("plain", []string{"gone", branchrecord.Retired("gone")}))
		w.db.Pause(storeapi.Control{Kind: storeapi.ControlBranch, Name: naming.CopyTopic("", "b")})
		controls := w.db.Controls()
		messages := w.preview(relay.PreviewOptions{Limit: 5}, routed(relay.Route{Topic: "debug", Drop: true}, relay.Route{Topic: "plain"},
			relay.Route{Branches: []relay.Branch{{Name: "a", Type: "paid"}, {Name: "b", Type: "paid"}}}))
		var got []string
		for _, m := range messages {
			got = append(got, fmt.Sprint(m.Topic, " ", m.Branch, " ", m.Outcome))
		}
		want := []string{"debug  drop", "orders  refused", "orders a send", "orders b paused", "plain  behind", "plain gone no_route"}
		if slices.Sort(got); !slices.Equal(got, want) || len(w.db.Pending()) != 5 || !slices.Equal(w.db.Controls(), controls) {
			t.Errorf("%q", got)
		}
		noStoredForm(t, messages)
	})
}

func TestBranches_ASwitchoverRepeatsOnlyTheBranchThatLeadsThere(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newInboxWorld(t, memory.Config{})
		green := w.blue.promoted("green")
		twoBrokers := func(c *relay.Config) {
			c.Brokers["other"] = w.broker
			c.Routes = []relay.Route{{Branches: []relay.Branch{{Name: "inbox"}, {Name: "other", Route: relay.Route{Broker: "other"}}}}}
		}
		drain := func(s *inboxServer, change ...func(*relay.Config)) {
			r, _ := w.assemble(s, change...)
			_, err := r.Drain(t.Context())
			testutil.Must(t, err)
		}
		w.add(keys(3), 2)
		drain(w.blue)
		w.add(keys(3), 2)
		drain(w.blue, twoBrokers)
		drain(green, twoBrokers)
		if green.want(keys(3), 4); len(w.broker.Log()) != 6 {
			t.Errorf("the other branch got %d events", len(w.broker.Log()))
		}
	})
}
