package sns_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/awstest"
	"github.com/postrider/postrider/broker/aws/sns"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

var event = adaptertest.Event

// results answers a batch; failed says how entries fail, by their id.
func results(entries int, failed map[int]string) awstest.Response {
	var ok, bad strings.Builder
	for i := range entries {
		if how, fails := failed[i]; fails {
			fmt.Fprintf(&bad, "<member><Id>%d</Id>%s</member>", i, how)
		} else {
			fmt.Fprintf(&ok, "<member><Id>%d</Id><MessageId>m</MessageId></member>", i)
		}
	}
	return awstest.XML(http.StatusOK, `<PublishBatchResponse xmlns="http://sns.amazonaws.com/doc/2010-03-31/"><PublishBatchResult><Successful>`+
		ok.String()+`</Successful><Failed>`+bad.String()+`</Failed></PublishBatchResult></PublishBatchResponse>`)
}

// TestS86_EachEntryHasItsOwnResult: of a batch with two failed entries the others
// count, one failure is the event's own, and the other is not.
func TestS86_EachEntryHasItsOwnResult(t *testing.T) {
	t.Parallel()
	endpoint := awstest.Interpose(t, "http://"+testenv.UnusedAddr(t), func(awstest.Request) awstest.Response {
		return results(10, map[int]string{
			3: "<Code>InternalError</Code><SenderFault>false</SenderFault>",
			7: "<Code>InvalidParameter</Code><SenderFault>true</SenderFault>",
		})
	})
	b := newBroker(t, aws.Config{Endpoint: endpoint})
	var events []relay.Event
	for i := range 10 {
		events = append(events, event(fmt.Sprint("e", i), fmt.Sprint("key", i), "t.fifo", nil))
	}
	events = append(events, event("after-3", "key3", "t.fifo", nil))
	for i, err := range b.Publish(t.Context(), events) {
		ok := err == nil
		switch i {
		case 3:
			ok = err != nil && !relay.IsPermanent(err) && !relay.IsRejected(err) && !relay.IsUnavailable(err)
		case 7:
			ok = relay.IsPermanent(err)
		case 10:
			ok = errors.Is(err, relay.ErrHeld)
		}
		if !ok {
			t.Errorf("event %s: %v", events[i].Identity, err)
		}
	}
}

// TestS71_OnlyItsOwnResultCounts: a status of 200 makes no event accepted.
func TestS71_OnlyItsOwnResultCounts(t *testing.T) {
	t.Parallel()
	endpoint := awstest.Interpose(t, "http://"+testenv.UnusedAddr(t), func(awstest.Request) awstest.Response { return results(0, nil) })
	err := newBroker(t, aws.Config{Endpoint: endpoint}).Publish(t.Context(), []relay.Event{event("e", "", "t", nil)})[0]
	if err == nil || relay.IsPermanent(err) || relay.IsRejected(err) {
		t.Errorf("%v, want an error that is not the event's", err)
	}
}

// TestS75_Refusals: what is wrong with the relay's login, rights or rate is never
// the event's fault.
func TestS75_Refusals(t *testing.T) {
	t.Parallel()
	for code, hint := range map[string]string{
		"ExpiredToken": "credentials", "InvalidClientTokenId": "credentials", "AuthorizationError": "sns:Publish",
		"NotFound": "create", "Throttled": "", "KMSThrottling": "", "KMSDisabled": "KMS",
	} {
		endpoint := awstest.Interpose(t, "http://"+testenv.UnusedAddr(t), func(r awstest.Request) awstest.Response {
			return r.Refuse(http.StatusForbidden, code, "m")
		})
		err := newBroker(t, aws.Config{Endpoint: endpoint}).Publish(t.Context(), []relay.Event{event("e", "", "t", nil)})[0]
		if !relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), hint) {
			t.Errorf("%s: %v (hint %q), want unavailable", code, err, relay.HintOf(err))
		}
	}
}

// TestS88_Dedup: the topic gets group and de-duplication id of each event.
func TestS88_Dedup(t *testing.T) {
	t.Parallel()
	forms := make(chan url.Values, 1)
	endpoint := awstest.Interpose(t, "http://"+testenv.UnusedAddr(t), func(r awstest.Request) awstest.Response {
		form, err := url.ParseQuery(string(r.Body))
		if err != nil {
			t.Error(err)
		}
		forms <- form
		return results(2, nil)
	})
	b := newBroker(t, aws.Config{Endpoint: endpoint, FIFO: true, AcceptDrops: true})
	for i, err := range b.Publish(t.Context(), []relay.Event{event("one", "k", "orders", []byte("same")), event("two", strings.Repeat("é", 99), "orders", []byte("same"))}) {
		if err != nil {
			t.Errorf("event %d: %v", i, err)
		}
	}
	form := <-forms
	entry := func(n int, field string) string {
		return form.Get(fmt.Sprintf("PublishBatchRequestEntries.member.%d.%s", n, field))
	}
	if entry(1, "MessageGroupId") != "k" || len(entry(2, "MessageGroupId")) != 64 || entry(1, "MessageDeduplicationId") != "one" || entry(2, "MessageDeduplicationId") != "two" {
		t.Errorf("sent %v", form)
	}
	if arn := form.Get("TopicArn"); arn != "arn:aws:sns:eu-west-1:"+awstest.Account+":orders.fifo" {
		t.Errorf("topic %s", arn)
	}
}

// TestNotification: without raw delivery consumers get JSON around the message.
func TestNotification(t *testing.T) {
	t.Parallel()
	server := testenv.Moto(t).URL()
	queue := awstest.NewQueue(t, server, "", nil)
	arn := awstest.NewTopic(t, server, queue, false)
	b := newBroker(t, aws.Config{Endpoint: server})
	e := event("e", "", arn, []byte{0, 1})
	e.Headers["empty"] = ""
	testutil.Must(t, b.Publish(t.Context(), []relay.Event{e})[0])
	got := queue.Messages(t)
	if len(got) != 1 {
		t.Fatalf("%d messages", len(got))
	}
	m, err := sns.Read([]byte(*got[0].Body))
	empty, there := m.Headers["empty"]
	if err != nil || string(m.Payload) != "\x00\x01" || m.ContentType != "text/plain" || m.Headers["ce-id"] != "e" || !there || empty != "" {
		t.Errorf("read %+v, %v", m, err)
	}
	if _, err := sns.Read([]byte("x")); !errors.Is(err, aws.ErrMessage) {
		t.Errorf("read of no notification: %v", err)
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()
	server := testenv.Moto(t).URL()
	queue := awstest.NewQueue(t, server, ".fifo", nil)
	arn := awstest.NewTopic(t, server, queue, true)
	b := newBroker(t, aws.Config{Endpoint: server})
	testutil.Must(t, b.Publish(t.Context(), []relay.Event{event("e", "", arn, nil)})[0])
	found, err := b.Check(t.Context())
	testutil.Must(t, err)
	if len(found) != 0 {
		t.Errorf("found %v", found)
	}
	d, _ := newDropping(t, false)
	if found, err := b.CheckDestination(t.Context(), d.Destination); err != nil || len(found) != 1 || !strings.Contains(found[0].Problem, "no subscriber") {
		t.Errorf("found %v, %v", found, err)
	}
	nowhere := newBroker(t, aws.Config{Endpoint: server})
	err = nowhere.Publish(t.Context(), []relay.Event{event("e", "", "nowhere", nil)})[0]
	if !relay.IsUnavailable(err) || relay.HintOf(err) == "" {
		t.Errorf("missing topic: %v, want unavailable with a hint", err)
	}
	if found, err := nowhere.Check(t.Context()); err != nil || len(found) != 1 || !strings.Contains(found[0].Problem, "cannot be published to") {
		t.Errorf("missing topic: %v, %v", found, err)
	}
}

// TestCheck_PublishOnly: a role that may publish and not look is no broker that
// cannot be reached.
func TestCheck_PublishOnly(t *testing.T) {
	t.Parallel()
	server := testenv.Moto(t).URL()
	arn := awstest.NewTopic(t, server, awstest.NewQueue(t, server, ".fifo", nil), true)
	b := newBroker(t, aws.Config{Endpoint: awstest.Interpose(t, server, func(r awstest.Request) awstest.Response {
		if r.Action == "ListTopics" || r.Action == "GetTopicAttributes" {
			return r.Refuse(http.StatusForbidden, "AuthorizationError", "not authorized")
		}
		return r.Forward(r.Body)
	})})
	if found, err := b.Check(t.Context()); err != nil || len(found) > 0 {
		t.Errorf("before the first event: %v, %v", found, err)
	}
	if found, err := b.CheckDestination(t.Context(), arn); err != nil || len(found) != 1 || !strings.Contains(found[0].Hint, "sns:GetTopicAttributes") {
		t.Errorf("%v, %v; want one finding about sns:GetTopicAttributes", found, err)
	}
}

func TestImpossibleNameIsTheEventsFault(t *testing.T) {
	t.Parallel()
	b := newBroker(t, aws.Config{Endpoint: "http://" + testenv.UnusedAddr(t)})
	name := aws.EscapeTopic(strings.Repeat("é", 40))
	errs := b.Publish(t.Context(), []relay.Event{event("1", "k", name, nil), event("2", "k", name, nil)})
	if !relay.IsPermanent(errs[0]) || relay.HintOf(errs[0]) == "" || !errors.Is(errs[1], relay.ErrHeld) {
		t.Errorf("%v, want a permanent failure with a hint, and a held event", errs)
	}
}
