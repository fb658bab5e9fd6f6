package failover

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
)

func newHosts() []string { return []string{rand.Text(), rand.Text(), rand.Text()} }

// connect returns the index of the host that it reaches within 5 s, or -1.
func connect(t *testing.T, hosts []string, delays ...time.Duration) int {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	for ctx, host := range Each(ctx, hosts) {
		i := slices.Index(hosts, host)
		select {
		case <-time.After(delays[i]):
			return i
		case <-ctx.Done():
		}
	}
	return -1
}

func TestEach_SilentHostsHideNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts := newHosts()
		if got := connect(t, hosts, time.Hour, time.Hour, time.Second); got != 2 {
			t.Errorf("behind two silent hosts: reached %d", got)
		}
		if got := connect(t, hosts, 0, 0, 0); got != 2 {
			t.Errorf("began with host %d, not with the one that had answered", got)
		}
		Resolved(hosts[2], "127.0.0.1:1")
		Leave("127.0.0.1:1")
		if got := connect(t, hosts, 0, 0, 0); got != 0 {
			t.Errorf("began with host %d, not with the one that was left first", got)
		}
	})
}

func TestEach_SlowHostsAreReachedInTheSecondRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = 4500 * time.Millisecond
		hosts := newHosts()
		connect(t, hosts, slow, slow, slow)
		if connect(t, hosts, slow, slow, slow) < 0 {
			t.Error("no host was reached")
		}
	})
}

func TestOutage(t *testing.T) {
	failure := errors.New("an error that no list has")
	for name, test := range map[string]struct {
		results      []error
		othersServed bool
		moves        int
	}{
		"any error":               {results: []error{failure, errclass.ErrHeld}, moves: 33},
		"one destination of two":  {results: []error{failure}, othersServed: true, moves: 2},
		"some events pass":        {results: []error{failure, nil}},
		"the events are at fault": {results: []error{errclass.Permanent(failure), errclass.Rejected(failure), errclass.ErrHeld}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var o Outage
			moves := 0
			for range 100 {
				began := time.Now()
				time.Sleep(time.Second)
				if test.othersServed {
					o.Record(t.Context(), "other", began, nil)
				}
				for range 5 { // concurrent calls
					if o.Record(t.Context(), "orders", began, test.results...) {
						moves++
					}
				}
			}
			if moves != test.moves {
				t.Errorf("%s: %d moves in 100 s, want %d", name, moves, test.moves)
			}
		})
	}
}

func TestMemoryIsBounded(t *testing.T) {
	var o Outage
	for i := range 10 * max(maxHosts, maxFailing) {
		name := fmt.Sprint(i)
		Resolved(name, name)
		Leave(name)
		o.Record(t.Context(), name, time.Now(), errors.New("down"))
	}
	if len(memory.left) > maxHosts || len(memory.names) > maxHosts || len(o.failing) > maxFailing {
		t.Errorf("%d hosts, %d names and %d destinations", len(memory.left), len(memory.names), len(o.failing))
	}
	clear(memory.left)
	clear(memory.names)
}
