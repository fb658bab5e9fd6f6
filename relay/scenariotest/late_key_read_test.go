package scenariotest

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// lateKeyRead is a store that withholds its reply to one read of held rows.
type lateKeyRead struct {
	*memory.Store
	armed       atomic.Bool
	read, reply chan struct{}
}

func (s *lateKeyRead) ReadKeys(ctx context.Context, keys []relay.Key, limit int) ([]storeapi.KeyRead, error) {
	if !s.armed.Swap(false) {
		return s.Store.ReadKeys(ctx, keys, limit)
	}
	time.Sleep(2 * time.Second) // until all retries are due
	reads, err := s.Store.ReadKeys(ctx, keys, limit)
	close(s.read)
	<-s.reply
	return reads, err
}

// Events without a key lie in all lanes, so a read of the held ones also brings those of another relay.
func TestLanes_AReadFromBeforeAHandoverRepeatsNoEvent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const events = 40
		w := newWorld(t, memory.ServerConfig{})
		var accepts atomic.Bool
		w.failWith(relay.Rejected(errors.New("not yet")), func(relay.Event) bool { return !accepts.Load() })
		store := &lateKeyRead{Store: w.db.Connect(), read: make(chan struct{}), reply: make(chan struct{})}
		former, next := w.node(nil), w.node(nil, func(c *relay.Config) { c.Databases[0].Store = store })
		time.Sleep(15 * time.Second)
		for i := range events {
			w.put("orders", "", fmt.Sprint(i))
		}
		time.Sleep(300 * time.Millisecond)
		former.in.Pause()
		accepts.Store(true)
		store.armed.Store(true)
		<-store.read

		former.in.Resume()
		time.Sleep(time.Second)
		former.stop()
		time.Sleep(3 * time.Second)
		if lanes, sent := next.lanes(), len(w.broker.Log()); lanes != storeapi.AllLanes.Len() || sent == 0 {
			t.Errorf("before the reply, %d lanes have moved and %d events were sent", lanes, sent)
		}
		close(store.reply)
		time.Sleep(10 * time.Second)
		w.empty()
		if sent := len(w.broker.Log()); sent != events {
			t.Errorf("%d events were sent %d times", events, sent)
		}
	})
}
