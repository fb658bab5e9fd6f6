package modeltest

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"
)

// trouble is what goes wrong with the checkpoint throughout a history. A relay reads and writes the
// checkpoint with the same call, so both suffer. The zero value is a checkpoint that works.
type trouble struct {
	delay   time.Duration
	failing int  // one of so many calls fails, on average
	replies bool // the call has had its effect by then
	// lateOutcomes makes one of so many commits of outcomes take up to 25 s.
	lateOutcomes int
}

var (
	slowSaves   = trouble{delay: 700 * time.Millisecond}
	failedSaves = trouble{failing: 5}
	// verySlowSaves take longer than a batch waits for one.
	verySlowSaves = trouble{delay: 3 * time.Second}

	troubles = []trouble{
		{},
		slowSaves,
		failedSaves,
		verySlowSaves,
		{delay: 700 * time.Millisecond, replies: true},
		{failing: 3, replies: true},
		{delay: 700 * time.Millisecond, failing: 3},
	}
)

// hook returns the Hook for one database in memory. It draws the failures, because at fixed
// intervals they could hit each try of a catch-up, which needs several calls in a row.
func (tr trouble) hook(seed uint64) func(context.Context, string, bool) error {
	var mu sync.Mutex
	random := rand.New(rand.NewPCG(seed, 1))
	draw := func(n int) int {
		mu.Lock()
		defer mu.Unlock()
		return random.IntN(n)
	}
	return func(_ context.Context, method string, done bool) error {
		recordsOutcomes := (method == "Settle" || method == "Commit") && !done
		if recordsOutcomes && tr.lateOutcomes > 0 && draw(tr.lateOutcomes) == 0 {
			time.Sleep(time.Duration(draw(25_000)) * time.Millisecond)
		}
		if method != "Update" || done != tr.replies {
			return nil
		}
		time.Sleep(tr.delay)
		if tr.failing > 0 && draw(tr.failing) == 0 {
			return errors.New("deadlock")
		}
		return nil
	}
}
