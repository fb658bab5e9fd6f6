//go:build linux

package compare

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// steadyRate is the mean number of transactions a second in the steady load.
const steadyRate = 500

// drain starts the relay on a backlog, and returns the number of the backlog that counts.
func (r *run) drain() (backlog int) {
	r.writeBacklog(1)
	r.startRelay()
	r.catchUp()
	r.figures[peakMemory] = r.peakMiB()
	if !r.c.jvm {
		return 1
	}
	r.check(r.relay.Process.Signal(syscall.SIGSTOP))
	r.writeBacklog(2)
	r.check(r.relay.Process.Signal(syscall.SIGCONT))
	r.catchUp()
	return 2
}

// steadyLoad measures the CPU and the latency while a consumer reads.
func (r *run) steadyLoad() {
	var received sync.Map // event → time.Time
	defer r.sink.read(onlyNew, func(body []byte, _ time.Time) {
		now := time.Now()
		received.LoadOrStore(parse(body), now)
	})()
	r.arrive(r.warm)
	database, relay, began := r.cpu(r.postmaster), r.cpu(r.relay.Process.Pid), time.Now()
	sent := r.arrive(r.steady)
	took := time.Since(began).Seconds()
	r.figures[databaseCPU] = 100 * (r.cpu(r.postmaster) - database).Seconds() / took
	r.figures[relayCPU] = 100 * (r.cpu(r.relay.Process.Pid) - relay).Seconds() / took

	var ms []float64
	for e, committing := range sent {
		r.await("the consumer", func() bool {
			at, ok := received.Load(e)
			if ok {
				ms = append(ms, 1000*at.(time.Time).Sub(committing).Seconds())
			}
			return ok
		})
	}
	slices.Sort(ms)
	r.figures[p50], r.figures[p99] = ms[len(ms)/2], ms[len(ms)*99/100]
}

// arrive starts transactions at random times, whether or not the earlier ones have ended. It
// returns when each event's COMMIT was sent.
func (r *run) arrive(d time.Duration) map[event]time.Time {
	var (
		group  errgroup.Group
		mu     sync.Mutex
		sent   = map[event]time.Time{}
		random = rand.New(rand.NewPCG(2, 2))
		began  = time.Now()
	)
	for at := time.Duration(0); at < d; at += time.Duration(random.ExpFloat64() * float64(time.Second) / steadyRate) {
		time.Sleep(time.Until(began.Add(at)))
		group.Go(func() error {
			e, committing, err := r.transact(true)
			mu.Lock()
			defer mu.Unlock()
			sent[e] = committing
			return err
		})
	}
	r.check(group.Wait())
	return sent
}

// saturation compares the writers with events and a relay to the same writers with neither.
func (r *run) saturation() {
	r.commitFor(r.warm, true)
	r.catchUp()
	start := r.walPosition()
	commits, rate := r.commitFor(r.saturate, true)
	// A relay that falls behind leaves the writers more CPU than it could in the long run.
	r.figures[behind] = 100 * float64(r.written.Load()-r.sink.count()) / commits
	r.catchUp()
	logged := r.walPosition() - start
	r.stopRelay()

	start = r.walPosition()
	bareCommits, bareRate := r.commitFor(r.saturate, false)
	r.figures[businessRatio] = rate / bareRate
	r.figures[walPerEvent] = logged/commits - (r.walPosition()-start)/bareCommits
}

// commitFor lets every writer commit as fast as it can, and at least once.
func (r *run) commitFor(d time.Duration, withEvent bool) (commits, perSecond float64) {
	var group errgroup.Group
	var count atomic.Int64
	began := time.Now()
	for range writers {
		group.Go(func() error {
			for {
				_, _, err := r.transact(withEvent)
				if count.Add(1); err != nil || time.Since(began) >= d {
					return err
				}
			}
		})
	}
	r.check(group.Wait())
	return float64(count.Load()), float64(count.Load()) / time.Since(began).Seconds()
}
