package webhook

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// countingConn counts the writes to a connection.
type countingConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func TestPublish_SendsAShortRequestInOneWrite(t *testing.T) {
	bodies := make(chan []byte, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		got, _ := io.ReadAll(r.Body) // the test compares it
		bodies <- got
	}))
	defer server.Close()
	b, err := New(Config{URL: server.URL, Secret: newSecret})
	testutil.Must(t, err)
	var writes atomic.Int64
	transport := &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return countingConn{conn, &writes}, err
	}}
	defer transport.CloseIdleConnections()
	b.connections.transport = transport
	for _, size := range []int{1, 256, short, short + 1, 10 * short} {
		writes.Store(0)
		e := relay.Event{Identity: "id", Topic: "t", Destination: "t", Payload: bytes.Repeat([]byte("x"), size)}
		testutil.Must(t, b.Publish(t.Context(), []relay.Event{e})[0])
		if got := <-bodies; !bytes.Equal(got, e.Payload) || size <= short && writes.Load() != 1 {
			t.Errorf("%d of %d bytes arrived, in %d writes", len(got), size, writes.Load())
		}
	}
}

func TestBody_ReadsNoPayloadAfterItsEnd(t *testing.T) {
	for _, size := range []int{short, short + 1} {
		payload := bytes.Repeat([]byte("x"), size)
		b := &body{payload: payload}
		r := b.reader()
		b.end()
		clear(payload)
		got, err := io.ReadAll(r)
		if size <= short && bytes.Count(got, []byte("x")) != size || size > short && (len(got) > 0 || !errors.Is(err, errEnded)) {
			t.Errorf("a payload of %d bytes gave %d bytes, and the error %v", size, len(got), err)
		}
	}
}
