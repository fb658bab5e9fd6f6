package modeltest

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// A new relay gets lanes for its trial, and then stands by. These tests let it fail in between.

func (s *site) order(key string) *shipment {
	e := &shipment{key: relay.Key{Topic: "orders", Key: key}, destination: "orders"}
	s.write(e)
	return e
}

// orders writes an event of a new key at each step, until done says so or an hour has passed.
func (s *site) orders(step time.Duration, done func() bool) (took time.Duration) {
	began := time.Now()
	for !done() && time.Since(began) < time.Hour {
		s.regular++
		s.order(fmt.Sprint("key ", s.regular))
		time.Sleep(step)
	}
	return time.Since(began)
}

func (s *site) ordersFor(d time.Duration) {
	end := time.Now().Add(d)
	s.orders(time.Second, func() bool { return !time.Now().Before(end) })
}

func (s *site) lanesOf(p *pod) []uint8 {
	for _, m := range s.db.Members() {
		if m.Host == p.host {
			return m.Lanes.List()
		}
	}
	return nil
}

// onTrial starts two relays, and returns when the second has lanes.
func (s *site) onTrial() (old, added *pod) {
	old = s.start(setup{})
	s.ordersFor(5 * time.Second)
	added = s.start(setup{})
	s.slots = []*pod{old, added}
	s.orders(100*time.Millisecond, func() bool { return len(s.lanesOf(added)) > 0 })
	return old, added
}

func TestFleet_ABriefFaultBeforeARelayStandsByIsNoOutage(t *testing.T) {
	t.Parallel()
	for after := time.Second; after < 3*time.Second; after += 390 * time.Millisecond {
		t.Run(after.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, fleet{})
				defer s.stopAll()
				old, added := s.onTrial()
				for i := range 10 {
					s.order(fmt.Sprint("passes ", i))
				}
				time.Sleep(after)
				added.cut.Store(true)
				s.orders(50*time.Millisecond, func() bool { return len(s.lanesOf(added)) == 0 })
				added.cut.Store(false)

				s.ordersFor(15 * time.Second)
				if v := verdictOn(t, s.db); !saysHealthy(v) {
					t.Errorf("the verdict is %q", v.Headline)
				}
				old.cut.Store(true)
				e := s.order("waits")
				if took := s.orders(time.Second, func() bool { return s.broker.has(e) }); took > 2*lease {
					t.Errorf("the handoff took %v", took)
				}
			})
		})
	}
}

func TestFleet_AStandbyDropsItsRetryAfterWhenASharedOutageEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, fleet{RetryAfter: 30 * time.Minute, Checks: true, WholeBroker: true})
		defer s.stopAll()
		old, added := s.onTrial()
		for i := range 10 {
			s.write(&shipment{key: relay.Key{Topic: "audit", Key: fmt.Sprint(i)}, destination: "audit"})
		}
		time.Sleep(1200 * time.Millisecond)
		key, lanes := limitedKey.Key, s.lanesOf(added)
		for len(lanes) > 0 && !slices.Contains(lanes, storeapi.LaneOf(key, outbox.ID{})) {
			key += "+"
		}
		s.order(key)
		time.Sleep(400 * time.Millisecond)
		s.broker.mu.Lock()
		told := len(s.broker.told[added])
		s.broker.RetryAfter = 0
		s.broker.mu.Unlock()
		if told != 1 {
			t.Fatalf("the new relay got %d answers with a Retry-After, want 1", told)
		}
		s.ordersFor(20 * time.Second)

		for _, cut := range []bool{true, false} {
			old.cut.Store(cut)
			added.cut.Store(cut)
			s.ordersFor(time.Minute)
		}
		old.stop()
		<-old.done
		e := s.order("waits")
		if took := s.orders(time.Second, func() bool { return s.broker.has(e) }); took > 2*time.Second {
			t.Errorf("an event waited %v after the takeover", took)
		}
	})
}
