package testenv

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Distant returns a URL by which a server is a round trip away, or its own URL for a round trip of 0.
func Distant(t testing.TB, serverURL string, roundTrip time.Duration) string {
	t.Helper()
	if roundTrip == 0 {
		return serverURL
	}
	return NewLink(t, serverURL, roundTrip).URL
}

// Link adds a round trip to the connections to a server. Unlike a [FaultProxy], it keeps reading
// while bytes are in flight, as a network does.
type Link struct {
	// URL is that of the server, with the link's address.
	URL string
	// Sent counts the bytes from clients.
	Sent atomic.Int64

	server string
	oneWay time.Duration
}

// NewLink starts a link that ends with the test.
func NewLink(t testing.TB, serverURL string, roundTrip time.Duration) *Link {
	t.Helper()
	u, err := url.Parse(serverURL)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &Link{server: u.Host, oneWay: roundTrip / 2}
	var running sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})
	running.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			running.Go(func() { l.serve(t.Context(), client) })
		}
	})
	u.Host = listener.Addr().String()
	l.URL = u.String()
	return l
}

func (l *Link) serve(ctx context.Context, client net.Conn) {
	defer client.Close() //nolint:errcheck // nothing to save
	server, err := net.Dial("tcp", l.server)
	if err != nil {
		return
	}
	defer context.AfterFunc(ctx, func() {
		_ = client.Close()
		_ = server.Close()
	})()
	var answers sync.WaitGroup
	answers.Go(func() { l.forward(client, server, new(atomic.Int64)) })
	l.forward(server, client, &l.Sent)
	answers.Wait()
}

// forward writes each chunk after a delay, and closes its destination after the last.
func (l *Link) forward(to io.WriteCloser, from io.Reader, count *atomic.Int64) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan chunk, 1024)
	go func() {
		defer close(inFlight)
		buffer := make([]byte, 256<<10)
		for n, err := from.Read(buffer); err == nil; n, err = from.Read(buffer) {
			count.Add(int64(n))
			inFlight <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(l.oneWay)}
		}
	}()
	defer to.Close() //nolint:errcheck // nothing to save
	for c := range inFlight {
		time.Sleep(time.Until(c.due))
		_, _ = to.Write(c.data) // after a failure, the other direction ends and closes from
	}
}
