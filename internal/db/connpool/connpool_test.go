package connpool

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// server counts the connections of a pool. A connection is its number.
type server struct {
	*Pool[int]
	t *testing.T

	mu                 sync.Mutex
	opened, open, most int
	distrusted         []int
	full               bool
	login              time.Duration
}

var errFull = errors.New("too many connections")

func simulate(t *testing.T, work, limit int, test func(*server)) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{t: t, login: 5 * time.Millisecond}
		s.Pool = New(Config[int]{Open: s.connect, Close: s.disconnect, Work: work, Limit: limit})
		test(s)
		s.Close()
		time.Sleep(time.Minute)
		s.expect(0, "after Close")
	})
}

func (s *server) connect(context.Context) (int, error) {
	s.mu.Lock()
	if s.full {
		s.mu.Unlock()
		return 0, errFull
	}
	s.opened, s.open, s.most = s.opened+1, s.open+1, max(s.most, s.open+1)
	n, login := s.opened, s.login
	s.mu.Unlock()
	time.Sleep(login)
	return n, nil
}

func (s *server) disconnect(n int, distrusted bool) {
	time.Sleep(time.Millisecond)
	s.locked(func() {
		if s.open--; distrusted {
			s.distrusted = append(s.distrusted, n)
		}
	})
}

func (s *server) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *server) expect(open int, when string) {
	s.t.Helper()
	s.locked(func() {
		if s.open != open {
			s.t.Errorf("%d connections %s, want %d", s.open, when, open)
		}
	})
}

// call holds a connection for d, and returns its number.
func (s *server) call(kind Kind, d time.Duration) int {
	c, err := s.Acquire(s.t.Context(), kind)
	if err != nil {
		s.t.Errorf("kind %d: %v", kind, err)
		return 0
	}
	defer c.Release()
	time.Sleep(d)
	return c.Value
}

// lock is a call of the lease that gets the session lock.
func (s *server) lock(d time.Duration) int {
	c, err := s.Acquire(s.t.Context(), Lease)
	if err != nil {
		s.t.Errorf("lock: %v", err)
		return 0
	}
	defer c.Release()
	time.Sleep(d)
	c.Keep()
	return c.Value
}

// overlap makes short calls of each kind at the same moment.
func (s *server) overlap(kinds ...Kind) {
	var calls sync.WaitGroup
	for _, kind := range kinds {
		calls.Go(func() { s.call(kind, 10*time.Millisecond) })
	}
	calls.Wait()
}

func TestPool_AnIdleStoreKeepsItsFirstConnectionAndNoOther(t *testing.T) {
	simulate(t, 2, 0, func(s *server) {
		for i := range 10_000 {
			if i%10 == 0 {
				s.Settling(1)
			}
			s.overlap(Work, Lease, Work, Count)
			time.Sleep(500 * time.Millisecond)
		}
		if s.expect(1, "while idle"); s.opened != 1 {
			s.t.Errorf("%d were opened", s.opened)
		}
	})
}

func TestPool_GrowsUnderLoadAndShrinksAfterIt(t *testing.T) {
	simulate(t, 2, 0, func(s *server) {
		lease := s.call(Lease, 0)
		for range 100 {
			s.Settling(1)
			s.overlap(Work, Work, Work, Count, Query, Lease)
			time.Sleep(100 * time.Millisecond)
		}
		if s.expect(5, "under load"); s.call(Work, 0) == lease {
			s.t.Error("work borrows under load")
		}
		for end := time.Now().Add(3 * Linger); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			s.overlap(Work, Lease)
		}
		if s.expect(1, "after the load"); s.call(Lease, 0) != lease {
			s.t.Error("the connection of the lease was replaced")
		}
	})
}

func TestPool_TheLeaseDoesNotWaitForSlowCalls(t *testing.T) {
	for _, limit := range []int{0, Least} {
		simulate(t, 2, limit, func(s *server) {
			release, _ := s.Reserve(s.t.Context())
			defer release()
			first := s.call(Lease, 0)
			var slow sync.WaitGroup
			for i := range 30 {
				slow.Go(func() { s.call([]Kind{Work, Count, Query}[i%3], time.Minute) })
				synctest.Wait()
			}
			for range 100 {
				began := time.Now()
				if s.call(Lease, 0); time.Since(began) > Patience+s.login {
					s.t.Fatalf("limit %d: the lease has waited for %v", limit, time.Since(began))
				}
				time.Sleep(2 * time.Second)
			}
			slow.Wait()
			time.Sleep(3 * Linger)
			if s.expect(1, "afterwards"); s.call(Lease, 0) != first {
				s.t.Errorf("limit %d: the connection of the lease was replaced", limit)
			}
		})
	}
}

func TestPool_SlowQueriesLeaveRoomForDelivery(t *testing.T) {
	simulate(t, 2, Least, func(s *server) {
		release, _ := s.Reserve(s.t.Context())
		defer release()
		var slow sync.WaitGroup
		for range 10 * Queries {
			slow.Go(func() { s.call(Query, time.Minute) })
		}
		time.Sleep(time.Second)
		began := time.Now()
		if s.call(Work, 0); time.Since(began) > Patience {
			s.t.Errorf("work has waited for %v", time.Since(began))
		}
		slow.Wait()
	})
}

func TestPool_WorksOnOneConnectionWhileTheServerIsFull(t *testing.T) {
	simulate(t, 2, 0, func(s *server) {
		s.call(Lease, 0)
		s.locked(func() { s.full = true })
		for range 1000 {
			s.Settling(manyEvents)
			s.overlap(Work, Work, Lease, Count)
		}
		if _, err := s.Acquire(s.t.Context(), Query); !errors.Is(err, errFull) {
			s.t.Errorf("a query: %v", err)
		}
		s.ResetAll()
		if _, err := s.Acquire(s.t.Context(), Work); !errors.Is(err, errFull) {
			s.t.Errorf("without any connection: %v", err)
		}
	})
}

func TestPool_ALoginOutlastsItsCaller(t *testing.T) {
	simulate(t, 2, 0, func(s *server) {
		s.login = 3 * time.Second
		for _, want := range []error{context.DeadlineExceeded, nil} {
			ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Second)
			c, err := s.Acquire(ctx, Lease)
			if cancel(); !errors.Is(err, want) {
				s.t.Fatalf("error %v, want %v", err, want)
			}
			if err == nil {
				c.Release()
			}
		}
		time.Sleep(2 * s.login)
		s.expect(1, "afterwards")
	})
}

func TestPool_RefusalsOfWorkReplaceTheLeaseOnlyAfterTheirEnd(t *testing.T) {
	simulate(t, 2, 0, func(s *server) {
		lease := s.call(Work, 0)
		s.locked(func() { s.login = 2 * Patience })
		for range 10 {
			s.Refresh(Work)
			if time.Sleep(probation / 2); s.call(Work, 0) == lease || s.call(Lease, 0) != lease {
				s.t.Fatal("work has kept the old login, or the lease has lost its connection")
			}
		}
		if time.Sleep(probation); s.call(Work, 0) == lease || len(s.distrusted) != 1 {
			s.t.Errorf("the old login is still used; distrusted: %v", s.distrusted)
		}
		s.expect(1, "afterwards")
	})
}

func TestPool_AnyCallsKeepToTheLimitAndAllGetTheirTurn(t *testing.T) {
	for seed := range uint64(60) {
		limit := Least + int(seed%4)
		simulate(t, int(seed%3), limit, func(s *server) {
			var callers sync.WaitGroup
			for caller := range uint64(12) {
				callers.Go(func() { s.wander(rand.New(rand.NewPCG(seed, caller))) })
			}
			callers.Wait()
			time.Sleep(2 * probation)
			s.call(Lease, 0)
			if s.expect(1, "afterwards"); s.most > limit {
				s.t.Errorf("seed %d: %d connections with a limit of %d", seed, s.most, limit)
			}
		})
	}
}

// wander does random things to the pool.
func (s *server) wander(random *rand.Rand) {
	for range 40 {
		d := time.Duration(random.ExpFloat64() * float64(Patience))
		switch n := random.IntN(20); n {
		case 0:
			s.ResetAll()
		case 1:
			s.Refresh(Kind(random.IntN(int(reserved))))
		case 2:
			s.Settling(random.IntN(2 * manyEvents))
		case 3:
			time.Sleep(20 * d)
		case 4, 5:
			release, _ := s.Reserve(s.t.Context())
			c, _ := s.connect(s.t.Context())
			time.Sleep(d)
			s.disconnect(c, false)
			release()
		case 6, 7:
			ctx, cancel := context.WithTimeout(s.t.Context(), d/50)
			if c, err := s.Acquire(ctx, Kind(random.IntN(int(reserved)))); err == nil {
				c.Discard()
			}
			cancel()
		case 8:
			s.lock(d)
		default:
			s.call(Kind(n%int(reserved)), d)
		}
	}
}

// The session lock ends with its connection, and peers evict a relay that lacks it for a second.
func TestPool_ASlowBorrowerDoesNotCostTheLeaseItsConnection(t *testing.T) {
	simulate(t, 2, 0, func(s *server) {
		first := s.call(Lease, 0)
		var slow sync.WaitGroup
		slow.Go(func() { s.call(Work, 2*Patience) })
		synctest.Wait()
		if s.call(Lease, 0) == first {
			s.t.Error("the lease has waited for the borrower")
		}
		slow.Wait()
		time.Sleep(s.login)
		if s.expect(1, "afterwards"); s.call(Lease, 0) != first {
			s.t.Error("the connection with the session lock was closed")
		}
	})
}

func TestPool_AStandInThatGotTheSessionLockIsKept(t *testing.T) {
	simulate(t, 2, 0, func(s *server) {
		s.call(Lease, 0)
		var slow sync.WaitGroup
		slow.Go(func() { s.call(Work, 2*Patience) })
		synctest.Wait()
		holder := s.lock(0)
		slow.Wait()
		time.Sleep(s.login)
		if s.expect(1, "afterwards"); s.call(Lease, 0) != holder {
			s.t.Error("the connection with the session lock was closed")
		}
	})
}

// A busy server needs its connections for the application, and more of them would make nothing faster.
func TestPool_ASlowServerIsNoLoad(t *testing.T) {
	for _, statement := range []time.Duration{Patience / 2, Patience + time.Millisecond, 3 * Patience / 2} {
		simulate(t, 2, 0, func(s *server) {
			s.login = 2 * statement
			s.call(Lease, statement)
			end := time.Now().Add(10 * time.Minute)
			var relay sync.WaitGroup
			for kind, pause := range map[Kind]time.Duration{Lease: Patience / 2, Work: time.Second, Count: 15 * time.Second} {
				relay.Go(func() {
					for ; time.Now().Before(end); time.Sleep(pause) {
						s.call(kind, statement)
					}
				})
			}
			if relay.Wait(); s.opened != 1 {
				s.t.Errorf("statements of %v: %d connections were opened, and %d were open at once", statement, s.opened, s.most)
			}
		})
	}
}

func TestPool_OneSlowCallIsNoLoad(t *testing.T) {
	simulate(t, 2, 0, func(s *server) {
		lease := s.call(Count, time.Minute)
		if s.overlap(Work, Work, Count); s.opened != 1 {
			s.t.Errorf("%d connections were opened after a slow call", s.opened)
		}
		var slow sync.WaitGroup
		slow.Go(func() { s.call(Query, time.Minute) })
		if time.Sleep(time.Second); s.call(Work, 0) != lease {
			s.t.Error("work has its own connection beside a slow query")
		}
		slow.Wait()
	})
}

func TestPool_WorkDoesNotWaitForAStuckCall(t *testing.T) {
	for _, stuck := range []Kind{Lease, Work, Count} {
		for renewal, longest := range map[time.Duration]time.Duration{0: Patience, time.Hour: mostPatience} {
			simulate(t, 2, 0, func(s *server) {
				s.call(Lease, renewal)
				var slow sync.WaitGroup
				slow.Go(func() { s.call(stuck, time.Minute) })
				synctest.Wait()
				began := time.Now()
				for range 100 {
					s.call(Work, 0)
				}
				if took := time.Since(began); took > longest+s.login {
					s.t.Errorf("behind kind %d, after a renewal of %v: work has waited for %v", stuck, renewal, took)
				}
				slow.Wait()
			})
		}
	}
}

func TestPool_AfterRefusalsTheLeaseKeepsItsConnectionUntilItHasAnother(t *testing.T) {
	simulate(t, 2, 0, func(s *server) {
		lease := s.call(Lease, 0)
		s.Refresh(Work)
		for _, full := range []bool{true, false} {
			s.locked(func() { s.full, s.login = full, 3*time.Second })
			for end := time.Now().Add(2 * probation); time.Now().Before(end); time.Sleep(Patience / 2) {
				if began := time.Now(); s.call(Lease, 0) == 0 || time.Since(began) > 0 {
					s.t.Fatalf("server full: %t; the lease was without a connection", full)
				}
			}
		}
		if s.expect(1, "afterwards"); s.call(Work, 0) == lease {
			s.t.Error("the old login is still used")
		}
	})
}
