package sns_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/awstest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// limitedTopic answers as a topic with a MaximumMessageSize does, which moto lacks. A size of 0
// stands for a topic without the attribute. refused counts the requests that were too large.
func limitedTopic(t *testing.T, size int) (endpoint string, refused *atomic.Int64) {
	limit, attribute := 256<<10, ""
	if size > 0 {
		limit, attribute = size, fmt.Sprintf("<entry><key>MaximumMessageSize</key><value>%d</value></entry>", size)
	}
	refused = new(atomic.Int64)
	return awstest.Interpose(t, "http://"+testenv.UnusedAddr(t), func(r awstest.Request) awstest.Response {
		if r.Action == "GetTopicAttributes" {
			return awstest.XML(http.StatusOK, "<GetTopicAttributesResponse><GetTopicAttributesResult><Attributes>"+attribute+
				"</Attributes></GetTopicAttributesResult></GetTopicAttributesResponse>")
		}
		form, err := url.ParseQuery(string(r.Body))
		if err != nil {
			t.Error(err)
		}
		entries, total := 0, 0
		for name := range form {
			if strings.HasSuffix(name, ".Message") {
				entries++
				total += len(form.Get(name))
			}
		}
		if total > limit {
			refused.Add(1)
			return r.Refuse(http.StatusBadRequest, "BatchRequestTooLong", "m")
		}
		return results(entries, nil)
	}), refused
}

func TestSize_TheTopicDecides(t *testing.T) {
	t.Parallel()
	text := func(n int) []byte { return bytes.Repeat([]byte("x"), n) }
	events := []relay.Event{event("large", "a", "t", text(900<<10)), event("behind", "a", "t", nil), event("huge", "b", "t", text(1<<20))}
	for i := range 5 {
		events = append(events, event(fmt.Sprint(i), "", "t", text(100<<10)))
	}
	for _, size := range []int{0, 1 << 20} {
		endpoint, refused := limitedTopic(t, size)
		errs := newBroker(t, aws.Config{Endpoint: endpoint}).Publish(t.Context(), events)
		if !relay.IsPermanent(errs[2]) || errors.Join(errs[3:]...) != nil {
			t.Errorf("size %d: %v, want the event above 1 MiB permanent, and the small ones accepted", size, errs)
		}
		if size > 0 && (errs[0] != nil || errs[1] != nil || refused.Load() > 0) {
			t.Errorf("a topic for large messages: %v after %d refusals, want the large event accepted", errs[:2], refused.Load())
		}
		if size == 0 && (!relay.IsPermanent(errs[0]) || !strings.Contains(relay.HintOf(errs[0]), "MaximumMessageSize") ||
			!errors.Is(errs[1], relay.ErrHeld) || refused.Load() != 1) {
			t.Errorf("a default topic: %v after %d refusals, want only the large event refused, with a hint", errs[:2], refused.Load())
		}
	}
}

func TestCheck_Size(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ topic, maxBytes, findings int }{
		{0, 0, 0}, {1 << 20, 0, 0}, {1 << 20, 1 << 20, 0}, {1024, 1024, 0}, {0, 1 << 20, 1}, {1024, 0, 1},
	} {
		endpoint, _ := limitedTopic(t, c.topic)
		found, err := newBroker(t, aws.Config{Endpoint: endpoint, MaxBytes: c.maxBytes}).CheckDestination(t.Context(), "t.fifo")
		if err != nil || len(found) != c.findings || len(found) > 0 && !strings.Contains(found[0].Hint, "MaximumMessageSize") {
			t.Errorf("%+v: %v, %v", c, found, err)
		}
	}
}
