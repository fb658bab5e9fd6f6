package testenv

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/url"
	"sync"
	"testing"
	"time"
)

// Distant returns a URL by which a server is a round trip away, or its own URL for a round trip of 0.
// Unlike a [FaultProxy], the link keeps reading while bytes are in flight, as a network does.
func Distant(t testing.TB, serverURL string, roundTrip time.Duration) string {
	t.Helper()
	if roundTrip == 0 {
		return serverURL
	}
	u, err := url.Parse(serverURL)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := u.Host
	var running sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})
	running.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			running.Go(func() { serveLink(t.Context(), client, server, roundTrip/2) })
		}
	})
	u.Host = listener.Addr().String()
	return u.String()
}

func serveLink(ctx context.Context, client net.Conn, address string, oneWay time.Duration) {
	defer client.Close() //nolint:errcheck // nothing to save
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer context.AfterFunc(ctx, func() {
		_ = client.Close()
		_ = server.Close()
	})()
	var answers sync.WaitGroup
	answers.Go(func() { forwardLate(client, server, oneWay) })
	forwardLate(server, client, oneWay)
	answers.Wait()
}

// forwardLate writes each chunk after a delay, and closes its destination after the last.
func forwardLate(to io.WriteCloser, from io.Reader, delay time.Duration) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan chunk, 1024)
	go func() {
		defer close(inFlight)
		buffer := make([]byte, 256<<10)
		for n, err := from.Read(buffer); err == nil; n, err = from.Read(buffer) {
			inFlight <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(delay)}
		}
	}()
	defer to.Close() //nolint:errcheck // nothing to save
	for c := range inFlight {
		time.Sleep(time.Until(c.due))
		_, _ = to.Write(c.data) // after a failure, the other direction ends and closes from
	}
}
