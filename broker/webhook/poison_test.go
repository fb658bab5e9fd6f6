package webhook

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/excerpt"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestPoison_WhichAnswersCount(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		status, others, dead int
		rejects              []int
		retryAfter           string
	}{
		"500 among other events":   {status: 500, others: 3, dead: 1},
		"500 alone":                {status: 500},
		"500 alone and listed":     {status: 500, rejects: []int{500}, dead: 1},
		"listed, with Retry-After": {status: 500, others: 3, rejects: []int{500}, retryAfter: "1"},
		"429":                      {status: 429, others: 3},
		"502":                      {status: 502, others: 3},
		"503":                      {status: 503, others: 3, rejects: []int{500}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				route := relay.Route{MaxAttempts: 2, OnFailure: relay.OnFailureDeadLetter}
				w, _ := start(t, Config{URL: hook, RejectStatuses: c.rejects}, route, func(r *request) int {
					if string(r.body) != "bad-0 0" {
						return 200
					}
					r.replies.Set("Retry-After", c.retryAfter)
					return c.status
				})
				w.write("bad", 1, 2, nil)
				for range 60 {
					w.write("good", c.others, 1, nil)
					time.Sleep(time.Second)
				}
				dead := w.db.Dead()
				if len(dead) != c.dead || c.dead > 0 && !strings.Contains(dead[0].Cause, "500 Internal Server Error: an answer") {
					t.Errorf("dead letters %+v, want %d with the response", dead, c.dead)
				}
			})
		})
	}
}

func TestPublish_OnlyAWishForAPauseEndsACall(t *testing.T) {
	t.Parallel()
	for _, status := range []int{500, 503} {
		for retryAfter, requests := range map[string]int{"": 400, "5": 1} {
			b, err := New(Config{URL: hook, Concurrency: 1})
			testutil.Must(t, err)
			far := &receivers{answer: func(r *request) int { r.replies.Set("Retry-After", retryAfter); return status }}
			b.connections.transport = far
			errs := b.Publish(t.Context(), slices.Repeat([]relay.Event{{Identity: "1", Topic: "t", Destination: "t"}}, 400))
			if n := len(far.all(every)); n != requests || errs[0].Error() != errs[399].Error() {
				t.Errorf("%d with Retry-After %q: %d requests; the first result is %v, the last %v", status, retryAfter, n, errs[0], errs[399])
			}
		}
	}
}

func TestRejectStatuses(t *testing.T) {
	t.Parallel()
	for url, options := range map[string]map[string]string{hook + "?reject_statuses=500,409": nil, hook: {"reject_statuses": "500, 409"}} {
		if c, err := Parse(url, options); err != nil || !slices.Equal(c.RejectStatuses, []int{500, 409}) {
			t.Errorf("%s: %v, %v", url, c.RejectStatuses, err)
		}
	}
	for _, bad := range []string{"5xx", "200", "600"} {
		c, err := Parse(hook+"?reject_statuses="+bad, nil)
		if err == nil {
			_, err = New(c)
		}
		if err == nil || !strings.Contains(err.Error(), "reject_statuses") || !strings.Contains(err.Error(), bad) {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

func TestExcerpt(t *testing.T) {
	t.Parallel()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, hook+"/T0ken?code=s%21g", nil)
	r.SetBasicAuth("shop", "p-w-d")
	r.Header.Set("Tenant", "acme")
	e := &relay.Event{Payload: []byte(`{"name":"Müller","pin":4711}`)}
	for body, want := range map[string]string{
		"KeyError:\r\n  'total'\x1b":     "KeyError: 'total'",
		"bad: " + string(e.Payload):      "bad: ***",
		"Müller of acme has 4711":        "*** of *** has ***",
		"T0ken s!g p-w-d":                "*** *** ***",
		r.Header.Get("Authorization"):    "***",
		"got eyJuYW1lIjoiTcO8bGxlciIs":   "got ***",
		"\x1f\x8b\x08\x00":               "",
		strings.Repeat("x", answerBytes): strings.Repeat("x", excerpt.MaxBytes-len("…")) + "…",
	} {
		if got := quote([]byte(body), r, e); got != want {
			t.Errorf("%q: %q, want %q", body, got, want)
		}
	}
}

func TestExcerpt_MasksThePayloadInOtherSpellings(t *testing.T) {
	t.Parallel()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, hook, nil)
	const plain, inJSON = "Иванова", `\u0418\u0432\u0430\u043d\u043e\u0432\u0430`
	for _, c := range []struct{ written, quoted string }{
		{inJSON, plain},
		{plain, inJSON},
		{plain, strings.ToUpper(plain)},
		{plain, "&#1048;&#1074;&#1072;&#1085;&#1086;&#1074;&#1072;"},
		{"Müller", `M\xc3\xbcller`},
		{"Müller", "M%C3%BCller"},
	} {
		e := &relay.Event{Payload: []byte(`{"name":"` + c.written + `"}`)}
		if got := quote([]byte("unknown customer "+c.quoted), r, e); got != "unknown customer ***" {
			t.Errorf("%s quoted as %s: %q", c.written, c.quoted, got)
		}
	}
}

func TestExcerpt_OnlyOfTheBrokersOwnHost(t *testing.T) {
	t.Parallel()
	b, err := New(Config{URL: hook})
	testutil.Must(t, err)
	b.connections.transport = &receivers{answer: func(*request) int { return 500 }}
	for destination, want := range map[string]bool{"t": true, "https://tenant.example/events": false} {
		err := b.Publish(t.Context(), []relay.Event{{Identity: "1", Topic: "t", Destination: destination}})[0]
		if err == nil || !strings.Contains(err.Error(), "500") || strings.Contains(err.Error(), "an answer") != want {
			t.Errorf("%s: %v", destination, err)
		}
	}
}
