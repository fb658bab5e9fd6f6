package scenariotest

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// The relay has neither a count nor a period on record, and with accept_overflow it gets none.
func TestOverflow_AReloadThatAcceptsOverflowDelaysNoBatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newLogWorld(t, memory.Config{})
		var cfg relay.Config
		r := w.relay(func(c *relay.Config) {
			c.Brokers["default"] = &uncountedServer{err: errors.New("no count")}
			cfg = *c
		})
		w.start(r)
		time.Sleep(time.Minute)
		cfg.Brokers = map[string]relay.Broker{"default": &uncountedServer{err: errors.ErrUnsupported}}
		_, err := r.Reload(func() (relay.Config, error) { return cfg, nil })
		testutil.Must(t, err)
		for range 3 {
			w.write("orders", 1, 2*time.Second)
			if pending := w.db.Pending(); len(pending) > 0 {
				t.Errorf("%d events still wait after two seconds", len(pending))
			}
			time.Sleep(time.Hour)
		}
	})
}

// silentCounter grants the subscription to the count and never publishes one. Like the MQTT broker, it
// then waits for two seconds and rests for ten.
type silentCounter struct {
	queueServer
	mu      sync.Mutex
	restsTo time.Time
}

func (s *silentCounter) Dropped(ctx context.Context) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !time.Now().Before(s.restsTo) {
		xtime.Sleep(ctx, 2*time.Second)
		s.restsTo = time.Now().Add(10 * time.Second)
	}
	return 0, errors.New("no count")
}

func TestOverflow_AServerWithoutACountDelaysNoDrain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, server := newLogWorld(t, memory.Config{}), &silentCounter{}
		server.room.Store(1000)
		for run := range 2 {
			w.write("orders", 1, time.Minute)
			began := time.Now()
			_, err := w.relay(func(c *relay.Config) { c.Brokers["default"] = server }).Drain(t.Context())
			if took := time.Since(began); err != nil || took > time.Second {
				t.Errorf("run %d took %s: %v", run, took, err)
			}
		}
	})
}

// A drain that is interrupted gives up its lease in order, so its successor sees no crash.
func TestOverflow_AnInterruptedDrainRecordsItsLastEvents(t *testing.T) {
	t.Parallel()
	for _, drains := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w, server := newLogWorld(t, memory.Config{}), &queueServer{}
			server.room.Store(20)
			newRelay := func() *relay.Relay {
				return w.relay(func(c *relay.Config) { c.Brokers["default"] = slowQueue{server} })
			}
			w.write("orders", 10, 0)
			time.AfterFunc(2*time.Second, func() { w.db.Insert(relay.Row{Key: relay.Key{Topic: "mails", Key: "a"}}) })
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(3800*time.Millisecond, cancel) // before the next round
			if drains {
				_, _ = newRelay().Drain(ctx)
			} else {
				testutil.Must(t, newRelay().Run(ctx))
			}
			if slices.ContainsFunc(w.db.Pending(), func(r relay.Row) bool { return r.Topic == "mails" }) {
				t.Fatal("the mail was not sent")
			}
			time.Sleep(time.Minute)
			server.room.Store(1000)
			w.start(newRelay())
			time.Sleep(time.Minute)
			if gaps := w.gaps(); len(gaps) != 1 || gaps[0].Topic == "orders" {
				t.Errorf("a drain: %t. The server has dropped a mail, and the gaps are %+v", drains, gaps)
			}
		})
	}
}

// slowQueue makes a small backlog last for some seconds.
type slowQueue struct{ *queueServer }

func (s slowQueue) Publish(ctx context.Context, events []relay.Event) []error {
	time.Sleep(time.Second)
	return s.queueServer.Publish(ctx, events)
}

// A standby sends nothing, so the drops around its death are those of other publishers.
func TestOverflow_TheDeathOfAStandbyIsNoGap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, server := newLogWorld(t, memory.Config{}), &queueServer{}
		server.room.Store(1000)
		w.start(w.relay(func(c *relay.Config) { c.Brokers["default"], c.Active = server, 1 }))
		w.write("orders", 1, time.Minute)
		standby := w.db.Connect()
		stop := w.start(w.relay(func(c *relay.Config) { c.Databases[0].Store, c.Brokers["default"], c.Active = standby, server, 1 }))
		time.Sleep(time.Hour)
		server.dropped.Add(5)
		_ = standby.Close()
		stop()
		time.Sleep(2 * time.Minute)
		if gaps := w.gaps(); len(gaps) > 0 {
			t.Errorf("nothing was sent for an hour, and the gaps are %+v", gaps)
		}
	})
}
