package eventbridge_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/eventbridge"
	"github.com/postrider/postrider/broker/aws/internal/awstest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/internal/errclass"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

var event = adaptertest.Event

type entry struct{ EventBusName, Source, DetailType, Detail string }

// fake answers without a server. Like EventBridge and unlike moto, it accepts events whether or
// not their bus exists. An entry whose type begins with "!" fails with the rest as its code.
type fake struct {
	mu       sync.Mutex
	refusals map[string]string // error codes by action
	lookups  int
	entries  []entry
}

func newFake(t *testing.T, cfg aws.Config) (*fake, *eventbridge.Broker) {
	f := &fake{refusals: map[string]string{}}
	cfg.Endpoint = awstest.Interpose(t, "http://"+testenv.UnusedAddr(t), f.answer)
	return f, newBroker(t, cfg)
}

func (f *fake) answer(r awstest.Request) awstest.Response {
	f.mu.Lock()
	defer f.mu.Unlock()
	if code, message, _ := strings.Cut(f.refusals[r.Action], ":"); code != "" {
		return r.Refuse(http.StatusBadRequest, code, message)
	}
	if r.Action == "ListRules" {
		return awstest.JSON(http.StatusOK, `{"Rules":[{"State":"ENABLED","EventPattern":"{}"}]}`)
	}
	if r.Action == "DescribeEventBus" {
		f.lookups++
	}
	var in struct{ Entries []entry }
	if err := json.Unmarshal(r.Body, &in); err != nil || len(in.Entries) > 10 {
		return r.Refuse(http.StatusBadRequest, "SerializationException", "m")
	}
	f.entries = append(f.entries, in.Entries...)
	results := slices.Repeat([]string{`{"EventId":"1"}`}, len(in.Entries))
	for i, e := range in.Entries {
		if code, fails := strings.CutPrefix(e.DetailType, "!"); fails {
			results[i] = `{"ErrorCode":"` + code + `"}`
		}
	}
	return awstest.JSON(http.StatusOK, `{"Entries":[`+strings.Join(results, ",")+`]}`)
}

// refuse makes an action fail with "CODE" or "CODE:MESSAGE", or succeed again with "".
func (f *fake) refuse(action, refusal string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refusals[action] = refusal
}

func (f *fake) received() (lookups int, entries []entry) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lookups, f.entries
}

func typed(eventType, key string, payload []byte) relay.Event {
	e := event("id", key, "bus", payload)
	e.Type = eventType
	return e
}

func TestS86_EachEntryHasItsOwnResult(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]errclass.Class{
		"InternalFailure": errclass.Unknown, "ThrottlingException": errclass.Unavailable, "MalformedDetail": errclass.Permanent,
	} {
		f, b := newFake(t, aws.Config{})
		errs := b.Publish(t.Context(), []relay.Event{typed("", "a", nil), typed("!"+code, "b", nil), typed("", "b", nil), typed("", "c", nil)})
		if errs[0] != nil || errs[1] == nil || errclass.Of(errs[1]) != want || !errors.Is(errs[2], relay.ErrHeld) || errs[3] != nil {
			t.Errorf("%s: %v, want accepted, %s, held, accepted", code, errs, want)
		}
		if _, entries := f.received(); len(entries) != 3 {
			t.Errorf("%s: sent %v, want one entry of each key", code, entries)
		}
	}
}

// TestUnknownBus_GetsNoEvent: EventBridge would report success and discard the event.
func TestUnknownBus_GetsNoEvent(t *testing.T) {
	t.Parallel()
	for code, hint := range map[string]string{
		"ResourceNotFoundException": "create the event bus", "AccessDeniedException": "events:DescribeEventBus",
		"ThrottlingException": "", "ValidationException": "",
	} {
		f, b := newFake(t, aws.Config{})
		for round := range 2 { // at the start, and after the bus was seen
			f.refuse("DescribeEventBus", code)
			b.Age("bus")
			err := adaptertest.PublishOne(t, b, typed("", "", nil))
			if _, entries := f.received(); errclass.Of(err) != errclass.Unavailable || !strings.Contains(relay.HintOf(err), hint) || len(entries) != round {
				t.Errorf("%s, round %d: %v (hint %q) and %d entries, want an outage and no new entry", code, round, err, relay.HintOf(err), len(entries))
			}
			f.refuse("DescribeEventBus", "")
			testutil.Must(t, adaptertest.PublishOne(t, b, typed("", "", nil)))
		}
	}
}

func TestBus_IsLookedUpOnceForEachLogin(t *testing.T) {
	t.Parallel()
	f, b := newFake(t, aws.Config{})
	testutil.Must(t, errors.Join(b.Publish(t.Context(), slices.Repeat([]relay.Event{typed("", "", nil)}, 50))...))
	if lookups, _ := f.received(); lookups != 1 {
		t.Errorf("%d lookups for five concurrent requests", lookups)
	}
	f.refuse("PutEvents", "ExpiredTokenException")
	if err := adaptertest.PublishOne(t, b, typed("", "", nil)); !relay.IsUnavailable(err) {
		t.Errorf("expired credentials: %v", err)
	}
	f.refuse("PutEvents", "")
	f.refuse("DescribeEventBus", "ResourceNotFoundException")
	if err := adaptertest.PublishOne(t, b, typed("", "", nil)); !relay.IsUnavailable(err) {
		t.Errorf("new credentials, of an account without the bus: %v", err)
	}
}

func TestEntry(t *testing.T) {
	t.Parallel()
	f, b := newFake(t, aws.Config{Source: "shop", Account: "999999999999", PayloadOnly: true})
	object, longest := []byte(`{"a": 1}`), strings.Repeat("é", 128)
	errs := b.Publish(t.Context(), []relay.Event{
		typed("", "", object), typed(longest, "", object),
		typed(longest+"x", "", object), typed("\xff", "", object), typed("", "", []byte("[]")), typed("", "", []byte("{")), typed("", "", nil),
	})
	for i, err := range errs {
		if i < 2 && err != nil || i >= 2 && (!relay.IsPermanent(err) || relay.HintOf(err) == "") {
			t.Errorf("event %d: %v", i, err)
		}
	}
	const bus = "arn:aws:events:eu-west-1:999999999999:event-bus/bus"
	if _, got := f.received(); !slices.Equal(got, []entry{{bus, "shop", "topic", string(object)}, {bus, "shop", longest, string(object)}}) {
		t.Errorf("sent %v", got)
	}
}

// TestSize_ARegionWithALowerLimit refuses what the broker's own limit lets through.
func TestSize_ARegionWithALowerLimit(t *testing.T) {
	t.Parallel()
	f, b := newFake(t, aws.Config{})
	f.refuse("PutEvents", "ValidationException:Total size of the entries in the request is over the limit.")
	if err := adaptertest.PublishOne(t, b, typed("", "", nil)); !relay.IsPermanent(err) || relay.HintOf(err) == "" {
		t.Errorf("%v, want a permanent failure with a hint", err)
	}
}

func TestNew_RefusesASource(t *testing.T) {
	t.Parallel()
	for _, source := range []string{"aws.s3", " ", strings.Repeat("x", 257)} {
		if _, err := eventbridge.New(aws.Config{Source: source}); err == nil || !strings.Contains(err.Error(), "source") {
			t.Errorf("%q: %v", source, err)
		}
	}
}

// TestRule_MatchesThePayload, and the consumer still gets the payload's exact bytes.
func TestRule_MatchesThePayload(t *testing.T) {
	t.Parallel()
	queue := newBus(t, `{"detail-type":["topic"],"detail":{"headers":{"ce-id":["1","2"]},"data":{"status":["paid"]}}}`)
	const paid = ` {"status":"paid",  "n":1.0e2}`
	b := newBroker(t, aws.Config{Endpoint: testenv.Moto(t).URL(), Account: awstest.Account})
	testutil.Must(t, errors.Join(b.Publish(t.Context(), []relay.Event{
		event("1", "", queue.Name, []byte(paid)), event("2", "", queue.Name, []byte(`{"status":"open"}`)),
	})...))
	if got := readAll(t, queue); len(got) != 1 || string(got[0].Payload) != paid {
		t.Errorf("received %q", got)
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()
	queue := newBus(t, `{"source":["postrider"]}`)
	b := newBroker(t, aws.Config{Endpoint: testenv.Moto(t).URL()})
	if found, err := b.Check(t.Context()); err != nil || len(found) > 0 {
		t.Errorf("before the first event: %v, %v", found, err)
	}
	if found, err := b.CheckDestination(t.Context(), queue.Name); !errors.Is(err, errors.ErrUnsupported) || len(queue.Messages(t)) > 0 {
		t.Errorf("a sound bus: %v, %v; want ErrUnsupported, and no event", found, err)
	}
	if err := adaptertest.PublishOne(t, b, event("e", "", "nowhere", nil)); !relay.IsUnavailable(err) {
		t.Errorf("a missing bus: %v, want unavailable", err)
	}
	if found, err := b.Check(t.Context()); err != nil || len(found) != 1 || found[0].Problem != `event bus "nowhere" does not exist` {
		t.Errorf("a missing bus: %v, %v", found, err)
	}
}

func TestCheck_Permissions(t *testing.T) {
	t.Parallel()
	for _, action := range []string{"DescribeEventBus", "ListRules"} {
		f, b := newFake(t, aws.Config{})
		f.refuse("ListEventBuses", "AccessDeniedException")
		f.refuse(action, "AccessDeniedException")
		if found, err := b.Check(t.Context()); err != nil || len(found) > 0 {
			t.Errorf("a role that may not list buses: %v, %v", found, err)
		}
		if found, err := b.CheckDestination(t.Context(), "bus"); err != nil || len(found) != 1 || !strings.Contains(found[0].Hint, "events:"+action) {
			t.Errorf("%s: %v, %v", action, found, err)
		}
	}
}

func TestCheck_Rules(t *testing.T) {
	t.Parallel()
	const useless = `{"State":"DISABLED","EventPattern":"{}"},{"State":"ENABLED","ScheduleExpression":"rate(1 hour)"}`
	for secondPage, findings := range map[string]int{"": 1, `{"State":"ENABLED","EventPattern":"{}"}`: 0} {
		b := newBroker(t, aws.Config{Endpoint: awstest.Interpose(t, "http://"+testenv.UnusedAddr(t), func(r awstest.Request) awstest.Response {
			if strings.Contains(string(r.Body), "NextToken") {
				return awstest.JSON(http.StatusOK, fmt.Sprintf(`{"Rules":[%s]}`, secondPage))
			}
			return awstest.JSON(http.StatusOK, fmt.Sprintf(`{"Rules":[%s],"NextToken":"2"}`, useless))
		})})
		found, err := b.CheckDestination(t.Context(), "bus")
		if len(found) != findings || errors.Is(err, errors.ErrUnsupported) != (findings == 0) || findings > 0 && !strings.Contains(found[0].Problem, "no enabled rule") {
			t.Errorf("second page %q: %v, %v", secondPage, found, err)
		}
	}
}
