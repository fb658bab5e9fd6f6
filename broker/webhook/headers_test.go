package webhook

import (
	"maps"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestHeaders_PassAServerThatDropsNames(t *testing.T) {
	t.Parallel()
	want := map[string]string{"tenant_id": " nörth", "app.zone": "100%", "plain": "x"}
	sent := maps.Clone(want)
	sent["stack_trace"] = strings.Repeat("x", 10*usualHeaderBytes)
	h, err := header(&relay.Event{Headers: sent})
	testutil.Must(t, err)
	maps.DeleteFunc(h, func(name string, _ []string) bool { return strings.ContainsAny(name, "_.") })
	if got := Headers(h); !maps.Equal(got, want) {
		t.Errorf("got %.100q, want %q", got, want)
	}
}

func TestHeaders_TheLargestIsNamedAfter431(t *testing.T) {
	t.Parallel()
	b, err := New(Config{URL: hook})
	testutil.Must(t, err)
	b.connections.transport = &receivers{answer: func(*request) int { return 431 }}
	headers := map[string]string{"stack_trace": strings.Repeat("x", 2000), "tenant": "north"}
	err = b.Publish(t.Context(), []relay.Event{{Identity: "1", Topic: "t", Destination: "t", Headers: headers}})[0]
	if !relay.IsRejected(err) || !strings.Contains(err.Error(), `"stack_trace" with 2000`) {
		t.Errorf("got %v", err)
	}
}

func TestCheck_NoticesARedirect(t *testing.T) {
	t.Parallel()
	b, err := New(Config{URL: hook, Secret: newSecret})
	testutil.Must(t, err)
	a, err := b.read()
	testutil.Must(t, err)
	for _, status := range []int{301, 302, 307, 308} {
		if found := a.findings(&http.Response{StatusCode: status}, false); len(found) != 1 || !strings.Contains(found[0].Problem, "redirects") {
			t.Errorf("%d: found %v", status, found)
		}
	}
}

func TestExcerpt_HasNoDirectionMarks(t *testing.T) {
	t.Parallel()
	if got := quote([]byte("not\u202e\u2067 found"), &http.Request{URL: &url.URL{}}, &relay.Event{}); got != "not found" {
		t.Errorf("got %+q", got)
	}
}
