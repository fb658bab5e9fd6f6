package costtest

import (
	"io"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

// Cost is what a [Meter] has counted.
type Cost struct {
	// Trips are round trips, added up over all connections.
	Trips int64
	// Rows are the rows, index entries or documents that the database has examined.
	Rows int64
	// Bytes are those of both directions.
	Bytes int64
	// Pages are the reads of the database's buffer pool, or 0 if it does not tell. Unlike Rows, they
	// include the entries that the snapshot cannot see.
	Pages int64
	// Worst describes the scan that examined the most rows, if the database tells.
	Worst string

	worstRows int64
}

func (c *Cost) addScan(rows int64, describe func() string) {
	c.Rows += rows
	if rows > c.worstRows {
		c.worstRows, c.Worst = rows, describe()
	}
}

// Meter calls f and returns what that has cost. Nothing else may use the database meanwhile.
type Meter func(t testing.TB, f func()) Cost

// wire is a proxy that counts. A round trip begins when a client sends for the first time since
// the server has sent.
type wire struct {
	server string
	// copyReplies forwards what the server sends, and may leave out messages.
	copyReplies  func(client io.Writer, server io.Reader) (int64, error)
	trips, bytes atomic.Int64
}

// listen returns a URL that leads through the proxy to the server of serverURL, with options added.
func (w *wire) listen(t testing.TB, serverURL string, options map[string]string) string {
	t.Helper()
	u, err := url.Parse(serverURL)
	testutil.Must(t, err)
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	testutil.Must(t, err)
	query := u.Query()
	for name, value := range options {
		query.Set(name, value)
	}
	w.server, u.Host, u.RawQuery = u.Host, listener.Addr().String(), query.Encode()
	var running sync.WaitGroup
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			defer client.Close() //nolint:errcheck // when the listener closes
			running.Go(func() { w.serve(client) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})
	return u.String()
}

func (w *wire) serve(client net.Conn) {
	server, err := net.Dial("tcp", w.server)
	if err != nil {
		_ = client.Close()
		return
	}
	var asked atomic.Bool
	var both sync.WaitGroup
	both.Go(func() {
		_, _ = io.Copy(writerFunc(func(request []byte) (int, error) {
			waiting := asked.Swap(true)
			if !waiting {
				w.trips.Add(1)
			}
			w.bytes.Add(int64(len(request)))
			return server.Write(request)
		}), client)
		_ = server.Close()
	})
	both.Go(func() {
		_, _ = w.copyReplies(writerFunc(func(reply []byte) (int, error) {
			asked.Store(false)
			w.bytes.Add(int64(len(reply)))
			return client.Write(reply)
		}), server)
		_ = client.Close()
	})
	both.Wait()
}

func (w *wire) measure(f func()) Cost {
	trips, bytes := w.trips.Load(), w.bytes.Load()
	f()
	return Cost{Trips: w.trips.Load() - trips, Bytes: w.bytes.Load() - bytes}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
