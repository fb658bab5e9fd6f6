package webhook

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// busyProcessor opens a connection for each request. The handshakes share one processor, so each
// takes longer the more there are. A host that is named "silent" never completes one.
type busyProcessor struct{ opening, received atomic.Int64 }

func (p *busyProcessor) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx := r.Context()
	if strings.HasPrefix(r.Host, "silent") {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	p.opening.Add(1)
	time.Sleep(time.Microsecond) // until all that begin now are counted
	connected := waitFor(ctx, time.Now().Add(time.Duration(p.opening.Load())*7500*time.Microsecond))
	p.opening.Add(-1)
	if trace := httptrace.ContextClientTrace(ctx); connected && trace != nil {
		trace.GotConn(httptrace.GotConnInfo{})
	}
	if connected {
		p.received.Add(1)
	}
	if !waitFor(ctx, time.Now().Add(time.Second)) {
		return nil, ctx.Err()
	}
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody}, nil
}

func TestOpenings_ABurstToManyHostsIsSentOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const hosts, timeout = 10 * openingsAtOnce, 5 * time.Second
		b, err := New(Config{URL: hook})
		testutil.Must(t, err)
		far := &busyProcessor{}
		b.connections.transport = far
		send := func(host string) (err error) {
			for err = relay.ErrNotSent; errors.Is(err, relay.ErrNotSent); {
				ctx, cancel := context.WithTimeout(brokerapi.WithCall(t.Context(), brokerapi.Call{RequestTimeout: timeout}), 2*timeout)
				err = b.Publish(ctx, []relay.Event{{Identity: host, Topic: "t", Destination: "https://" + host + ".example/"}})[0]
				cancel()
			}
			return err
		}
		var healthy, silent sync.WaitGroup
		var failures atomic.Int64
		for n := range openingsAtOnce { // they take all places first
			silent.Go(func() { _ = send(fmt.Sprint("silent", n)) })
		}
		synctest.Wait()
		for n := range hosts {
			healthy.Go(func() {
				if send(fmt.Sprint("host", n)) != nil {
					failures.Add(1)
				}
			})
		}
		time.Sleep(timeout - time.Second)
		if far.received.Load() == 0 {
			t.Error("the silent hosts kept the others waiting")
		}
		healthy.Wait()
		silent.Wait()
		if failures.Load() > 0 || far.received.Load() != hosts {
			t.Errorf("%d of %d requests arrived, and %d would be repeated", far.received.Load(), hosts, failures.Load())
		}
	})
}
