package config

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
)

const branched = `
databases: [{name: main, url: "sqlite:a.db"}]
brokers: [{name: a, url: "file:a.jsonl"}, {name: b, url: "file:b.jsonl"}]
routes:
  - topic: orders
    broker: a
    format: raw
    destination: "shop.{topic}"
    headers: {token: hunter22}
    max_attempts: 5
    on_failure: dead_letter
    retry: {first: 5m}
    drop: true
    branches:
      - {name: same, formerly: old}
      - {name: own, broker: b, format: cloudevents, destination: "", headers: {}, max_attempts: 0, retry: {longest: 1h},
         type: "order.*", when_headers: {region: eu}, formerly: [x, 7]}
      - {name: noise, drop: true, retired: true}
  - {topic: "debug.*", drop: true}
  - {broker: b}
`

func TestBranches_InheritWhatTheyDoNotSet(t *testing.T) {
	t.Parallel()
	c, err := load(t, branched)
	must(t, err)
	const first = Duration(5 * time.Minute)
	inherited := Sending{
		Broker: "a", Format: "raw", Destination: "shop.{topic}", Headers: map[string]string{"token": "hunter22"},
		MaxAttempts: 5, OnFailure: "dead_letter", Retry: Retry{first, 2, first},
	}
	want := []Branch{
		{Condition{Name: "same"}, inherited, Disposal{Formerly: Names{"old"}}},
		{
			Condition{Name: "own", Type: "order.*", WhenHeaders: map[string]string{"region": "eu"}},
			Sending{Broker: "b", Format: "cloudevents", Headers: map[string]string{}, OnFailure: "dead_letter", Retry: Retry{first, 2, Duration(time.Hour)}},
			Disposal{Formerly: Names{"x", "7"}},
		},
		{Condition{Name: "noise", Retired: true}, Sending{}, Disposal{Drop: true}},
	}
	if got := c.Routes[0].Branches; !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	// The relay would pass these on to the branch that has set them to zero.
	if r := c.Routes[0]; r.MaxAttempts != 0 || r.Destination != "" || r.Headers != nil || r.OnFailure != "dead_letter" {
		t.Errorf("the enclosing route: %+v", r.Sending)
	}
}

func TestBranches_FromTheEnvironment(t *testing.T) {
	t.Parallel()
	c, err := load(t, branched, withEnv("POSTRIDER_ROUTES__0__BRANCHES__0__RETIRED=true", "POSTRIDER_ROUTES__0__MAX_ATTEMPTS=9", "POSTRIDER_ROUTES__2__FORMERLY=gone"))
	must(t, err)
	if b := c.Routes[0].Branches[0]; !b.Retired || b.MaxAttempts != 9 || !slices.Equal(c.Routes[2].Formerly, Names{"gone"}) {
		t.Errorf("got %+v", c.Routes)
	}
}

func TestBranches_ArePrintedSoThatTheyCanBeReadAgain(t *testing.T) {
	t.Parallel()
	c, err := load(t, branched+handlers)
	must(t, err)
	shown, err := c.Redacted().YAML()
	must(t, err)
	text, err := c.YAML()
	must(t, err)
	if strings.Contains(string(shown), "hunter2") || strings.Contains(string(text), mask) {
		t.Errorf("a secret is shown, or the configuration itself was masked:\n%s\n%s", shown, text)
	}
	again, err := load(t, string(text))
	must(t, err)
	if c.Routes[0].Branches[1].Headers = nil; !reflect.DeepEqual(c, again) {
		t.Errorf("got  %+v\nwant %+v\nfrom %s", again, c, text)
	}
}

func TestTargets_AreWhatSends(t *testing.T) {
	t.Parallel()
	c, err := load(t, branched)
	must(t, err)
	describe := func(targets []Target) (text string) {
		for _, t := range targets {
			text += fmt.Sprintf("%s/%s>%s ", t.Route.Topic, t.Condition.Name, t.Broker)
		}
		return text
	}
	if got := describe(c.Targets()); got != "orders/same>a orders/own>b */>b " {
		t.Errorf("all: %s", got)
	}
	for topic, want := range map[string]string{"orders": "orders/same>a orders/own>b ", "debug.sql": "", "other": "*/>b "} {
		if got := describe(c.TargetsOf(topic, c.Databases[0])); got != want {
			t.Errorf("%s: got %q, want %q", topic, got, want)
		}
	}
}

func TestDrop_NeedsNoBrokerAndNoOwnOutbox(t *testing.T) {
	t.Parallel()
	_, err := load(t, `{databases: [{url: "sqlite:a.db", table: t, columns: debezium, claim: competing}], routes: [{drop: true}]}`)
	must(t, err)
}

func withInboxes(t *testing.T, text string) (*Config, error) {
	t.Helper()
	c, problems := new(Config), new(Problems)
	tree, err := parseYAML([]byte(text))
	must(t, err)
	decode(tree, reflect.ValueOf(c).Elem(), "", problems)
	c.check(Known{Brokers: []string{"sql+postgres", "sql+postgresql", "sql+mysql", "sql+sqlite"}}, problems)
	return c, problems.Err()
}

func TestBranches_MayNotShareAnInboxName(t *testing.T) {
	t.Parallel()
	const pg = "sql+postgres://h/d"
	for _, c := range []struct {
		first, second, condition string
		refused                  bool
	}{
		{pg, pg + "?apply=other", "", true},
		{pg, "sql+postgresql://u@alias:5432/d?schema=public&consumer=postrider&inbox=inbox", "", true},
		{"sql+mysql://h/d", "sql+mysql://h/other?schema=d", "", true},
		{"sql+sqlite:a.db", "sql+sqlite:./a.db", "", true},
		{pg, pg, `type: "*.paid"`, true},
		{pg, pg, `when_headers: {tier: gold}`, true},
		{pg, pg + "?consumer=other", "", false},
		{pg, pg + "?schema=other", "", false},
		{pg, pg + "?inbox=other", "", false},
		{pg, "sql+postgres://h/other", "", false},
		{"sql+sqlite:a.db", "sql+sqlite:b.db", "", false},
		{pg, pg, `type: "refund.*"`, false},
		{pg, pg, `when_headers: {region: us}`, false},
		{pg, pg, "retired: true", false},
	} {
		const first = `name: a, type: "order.*", when_headers: {region: eu}`
		for _, text := range []string{
			fmt.Sprintf(`{brokers: [{name: a, url: %q}, {name: b, url: %q}], routes: [{branches: [{broker: a, %s}, {name: b, broker: b, %s}]}]}`, c.first, c.second, first, c.condition),
			fmt.Sprintf(`consumers: [{name: postrider, branches: [{to: {url: %q}, %s}, {name: b, to: {url: %q}, %s}]}]`, c.first, first, c.second, c.condition),
		} {
			_, err := withInboxes(t, text)
			if (err != nil) != c.refused || c.refused && !strings.Contains(err.Error(), `[0].branches[1]: has the same SQL inbox and consumer name as branch "a"`) {
				t.Errorf("%s: %v", text, err)
			}
		}
	}
}

func TestPatternsOverlap_IfSomeTextFitsBoth(t *testing.T) {
	t.Parallel()
	texts := []string{""}
	for i := 0; len(texts[i]) < 8; i++ {
		texts = append(texts, texts[i]+"a", texts[i]+"b")
	}
	rng := rand.New(rand.NewPCG(1, 2))
	draw := func() (pattern string) {
		for range rng.IntN(5) {
			pattern += string("ab*"[rng.IntN(3)])
		}
		return pattern
	}
	for range 500 {
		a, b := draw(), draw()
		want := slices.ContainsFunc(texts, func(text string) bool { return naming.MatchTopic(a, text) && naming.MatchTopic(b, text) })
		if PatternsOverlap(a, b) != want {
			t.Errorf("%q and %q: want %t", a, b, want)
		}
	}
}

const handlers = `
consumers:
  - name: billing
    to: {url: "nats://u:hunter22@one", options: {token: hunter23, name: shared}}
    destination: fixed
    max_attempts: 3
    drop: true
    branches:
      - {name: same, to: {options: {name: own}}}
      - {name: other, to: {url: "nats://u:hunter24@two"}, on_failure: block, max_attempts: 0, type: paid, formerly: old}
      - {name: noise, drop: true}
`

func TestConsumer_BranchesBecomeThoseOfItsRoute(t *testing.T) {
	t.Parallel()
	c, err := load(t, small+handlers, func(s *Sources) {
		s.ConsumerFlags = func(one *Consumer) { one.To.SetURL("nats://flag") }
	})
	must(t, err)
	want := []Broker{
		{Name: "same", URL: "nats://flag", Options: map[string]any{"token": "hunter23", "name": "own"}},
		{Name: "other", URL: "nats://u:hunter24@two", Options: map[string]any{}},
	}
	if !reflect.DeepEqual(c.Brokers, want) {
		t.Errorf("brokers %+v, want %+v", c.Brokers, want)
	}
	r := c.Routes[0]
	same, other := r.Branches[0], r.Branches[1]
	if !r.Drop || r.OnFailure != "dead_letter" || r.MaxAttempts != 0 || !r.Branches[2].Drop || !c.Consumers[0].Blocks() ||
		same.Broker != "same" || same.Destination != "fixed" || same.MaxAttempts != 3 || same.OnFailure != "dead_letter" ||
		other.Broker != "other" || other.Destination != "" || other.MaxAttempts != 0 || other.OnFailure != "block" || other.Type != "paid" || len(other.Formerly) != 1 {
		t.Errorf("route %+v", r)
	}
}
