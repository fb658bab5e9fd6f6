package sighting

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestAsk_LooksDoNotPileUpOnASlowServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Reader{new(Board), time.Second}
		var looks, answers atomic.Int64
		var callers sync.WaitGroup
		for range 100 {
			callers.Go(func() {
				yes := r.Ask(t.Context(), "up?", func() bool {
					looks.Add(1)
					time.Sleep(9500 * time.Millisecond)
					return true
				})
				if yes {
					answers.Add(1)
				}
			})
		}
		callers.Wait()
		if looks.Load() != 10 || answers.Load() != 100 {
			t.Errorf("%d looks of 10 gave %d answers of 100", looks.Load(), answers.Load())
		}
	})
}

func TestAsk_ALookThatHangsIsOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, late, began := Reader{new(Board), time.Second}, make(chan bool), time.Now()
		go r.Ask(t.Context(), "up?", func() bool { return <-late })
		synctest.Wait()
		yes := r.Ask(t.Context(), "up?", func() bool { return false })
		if yes || time.Since(began) != time.Second {
			t.Errorf("%t after %s", yes, time.Since(began))
		}
		late <- true
		synctest.Wait()
		yes = r.Ask(t.Context(), "up?", func() bool { return true })
		if yes {
			t.Error("the older look has replaced the answer")
		}
	})
}
