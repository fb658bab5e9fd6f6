package webhook_test

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/postrider/postrider/broker/webhook"
	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// Each connection leads to another instance, and the first two are broken. A request that is in
// flight on a failed connection of HTTP/2 still gets its answer.
func TestPublish_AProbeLeavesAConnectionThatFailed(t *testing.T) {
	t.Parallel()
	for _, protocol := range []int{1, 2} {
		t.Run(fmt.Sprint("HTTP/", protocol), func(t *testing.T) {
			t.Parallel()
			var mu sync.Mutex
			instances, arrived, release := map[string]int{}, make(chan struct{}), make(chan struct{})
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.ContentLength == int64(len("slow")) {
					close(arrived)
					<-release
					return
				}
				mu.Lock()
				defer mu.Unlock()
				if instances[r.RemoteAddr] == 0 {
					instances[r.RemoteAddr] = len(instances) + 1
				}
				if instances[r.RemoteAddr] <= 2 || r.ProtoMajor != protocol {
					w.WriteHeader(http.StatusServiceUnavailable)
				}
			}))
			server.EnableHTTP2 = protocol == 2
			server.StartTLS()
			defer server.Close()
			cfg := webhook.Config{URL: server.URL, AllowPrivate: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}}
			cfg.TLS.CAFile = filepath.Join(t.TempDir(), "ca.pem")
			testutil.Must(t, os.WriteFile(cfg.TLS.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
			b, err := webhook.New(cfg)
			testutil.Must(t, err)
			defer b.Close(t.Context())

			slow := make(chan error, 1)
			go func() { slow <- post(t, b, relay.Event{Payload: []byte("slow")}) }()
			<-arrived
			for try := range 10 {
				probe := relay.Event{Identity: "1", Topic: "orders", Destination: "orders"}
				if err := b.Publish(brokerapi.WithCall(t.Context(), brokerapi.Call{Probe: true}), []relay.Event{probe})[0]; (err == nil) != (try >= 2) {
					t.Errorf("try %d: %v", try+1, err)
				}
			}
			close(release)
			testutil.Must(t, <-slow)
			if len(instances) != 3 {
				t.Errorf("connections %v, want three", instances)
			}
		})
	}
}
