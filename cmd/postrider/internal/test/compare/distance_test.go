//go:build linux

package compare

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
)

// The round trips of the phase at a distance.
const (
	toDatabase = 2 * time.Millisecond
	toBroker   = 20 * time.Millisecond
)

// atADistance returns a copy of each contestant that has only the phase at a distance.
func atADistance(keys int, local ...contestant) (all []contestant) {
	for _, c := range local {
		c.name = fmt.Sprintf("%s-far-%d", c.name, keys)
		c.phases, c.keys = []phase{distance}, keys
		all = append(all, c)
	}
	return all
}

// moveAway puts links between the relays and their servers. The writers and the readers stay local.
func (r *run) moveAway() {
	database, broker := newLink(r.t, r.relayDatabase, toDatabase), newLink(r.t, r.relayBroker, toBroker)
	r.relayDatabase, r.relayBroker, r.brokerLink = database.url, broker.url, broker
}

func (r *run) checkLink() {
	const leastBytes = payloadSize / 3 // of an event, however it is compressed
	if sent := r.brokerLink.sent.Load(); sent < leastBytes*r.written.Load() {
		r.t.Fatalf("only %d bytes have passed the link, so the relay has reached the broker directly", sent)
	}
}

// A link adds a round trip to the connections to a server. Unlike testenv's proxy, it keeps
// reading while bytes are in flight, as a network does.
type link struct {
	url  string
	sent atomic.Int64 // bytes from clients

	server netip.AddrPort
	oneWay time.Duration
}

func newLink(t *testing.T, serverURL string, roundTrip time.Duration) *link {
	u, err := url.Parse(serverURL)
	testutil.Must(t, err)
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	testutil.Must(t, err)
	l := &link{server: netip.MustParseAddrPort(u.Host), oneWay: roundTrip / 2}
	u.Host = listener.Addr().String()
	l.url = u.String()
	var running sync.WaitGroup
	t.Cleanup(func() { _ = listener.Close(); running.Wait() })
	running.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			running.Go(func() { l.serve(t.Context(), client) })
		}
	})
	return l
}

func (l *link) serve(ctx context.Context, client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", l.server.String())
	if err != nil {
		return
	}
	defer context.AfterFunc(ctx, func() { _, _ = client.Close(), server.Close() })()
	var answers sync.WaitGroup
	answers.Go(func() { l.forward(client, server, bytes.Clone) })
	l.forward(server, client, func(request []byte) []byte {
		l.sent.Add(int64(len(request)))
		return bytes.Clone(request)
	})
	answers.Wait()
}

// forward writes what copyOf returns for each chunk, and closes its destination after the last.
func (l *link) forward(to io.WriteCloser, from io.Reader, copyOf func([]byte) []byte) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan chunk, 1024)
	go func() {
		defer close(inFlight)
		buffer := make([]byte, 256<<10)
		for n, err := from.Read(buffer); err == nil; n, err = from.Read(buffer) {
			inFlight <- chunk{copyOf(buffer[:n]), time.Now().Add(l.oneWay)}
		}
	}()
	defer to.Close()
	for c := range inFlight {
		time.Sleep(time.Until(c.due))
		_, _ = to.Write(c.data) // after a failure, the other direction ends and closes from
	}
}
