package session

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestLoad_LeavesAConnectionThatFailed(t *testing.T) {
	t.Parallel()
	var broken atomic.Pointer[string] // the first connection
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if broken.CompareAndSwap(nil, &r.RemoteAddr); *broken.Load() == r.RemoteAddr {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	cfg, transport, err := load(t.Context(), aws.Config{Region: "eu-west-1", Endpoint: server.URL, Requests: 1})
	testutil.Must(t, err)
	defer transport.CloseIdleConnections()
	for _, want := range []int{http.StatusServiceUnavailable, http.StatusOK} {
		r, err := http.NewRequestWithContext(brokerapi.WithCall(t.Context(), brokerapi.Call{Probe: true}), http.MethodPost, server.URL, nil)
		testutil.Must(t, err)
		answer, err := cfg.HTTPClient.Do(r)
		testutil.Must(t, err)
		if _ = answer.Body.Close(); answer.StatusCode != want {
			t.Errorf("status %d, want %d", answer.StatusCode, want)
		}
	}
}
