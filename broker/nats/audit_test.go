package nats_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// A crash puts an earlier copy of the server's files back, as a power failure does.
func TestAudit(t *testing.T) {
	t.Parallel()
	adaptertest.Forgets(t, func(t *testing.T) adaptertest.Forgetful {
		server := testenv.StartNATS(t, testenv.NATSConfig{})
		saved := filepath.Join(t.TempDir(), "saved")
		replace := func(to, from string) {
			testutil.Must(t, os.RemoveAll(to))
			testutil.Must(t, os.CopyFS(to, os.DirFS(from)))
		}
		open := func(url string) relay.Broker { return newBroker(t, nats.Config{URL: url, CreateStream: true}) }
		stream := func() jetstream.Stream {
			s, err := connect(t, server.URL()).Stream(t.Context(), "orders")
			testutil.Must(t, err)
			return s
		}
		return adaptertest.Forgetful{
			Open:      func() relay.Broker { return open(server.URL()) },
			Elsewhere: func() relay.Broker { return open(testenv.StartNATS(t, testenv.NATSConfig{}).URL()) },
			Payloads: func() (all []string) {
				for _, m := range read(t, connect(t, server.URL()), "orders") {
					all = append(all, string(m.Data()))
				}
				return all
			},
			Save:   func() { server.Stop(); replace(saved, server.StoreDir()); server.Start() },
			Crash:  func() { server.Kill(); replace(server.StoreDir(), saved); server.Start() },
			Purge:  func() { testutil.Must(t, stream().Purge(t.Context())) },
			Delete: func() { testutil.Must(t, connect(t, server.URL()).DeleteStream(t.Context(), "orders")) },
			AddForeign: func(payload string) {
				_, err := connect(t, server.URL()).Publish(t.Context(), "orders", []byte(payload))
				testutil.Must(t, err)
			},
		}
	})
}
