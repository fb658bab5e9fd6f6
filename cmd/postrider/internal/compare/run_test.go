//go:build linux

package compare

import (
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/prometheus/procfs"
	"golang.org/x/sync/errgroup"

	"github.com/postrider/postrider/cmd/postrider/internal/sqlbench"
	"github.com/postrider/postrider/internal/test/testutil"
)

// patience is the longest wait for a relay or a broker.
const patience = 5 * time.Minute

// A run is one contestant in one round.
type run struct {
	*stage
	t         *testing.T
	c         contestant
	dir, url  string
	database  database
	db        *pgxpool.Pool // nil on MySQL and MongoDB
	serverPID int
	topic     string
	sink      sink
	written   atomic.Int64 // committed events
	figures   figures

	relay *exec.Cmd     // nil while none runs
	admin string        // where it serves Postrider's metrics, if it does
	ended chan struct{} // closed when the relay has exited
}

// measure plays the phases of a contestant, and checks what it has delivered.
func (s *stage) measure(t *testing.T, c contestant) figures {
	r := s.newRun(t, c)
	counted := r.drain()
	if c.steady {
		r.database.analyze()
		maps.Copy(r.figures, r.steadyLoad(s.warm, s.steady))
	}
	if s.sustain > 0 && shown(c.name, aloneCPU) {
		r.sustainedLoad()
		r.database.analyze()
	}
	if c.saturate {
		r.saturation()
	}
	r.stopRelay()
	r.figures[drainRate] = r.verify().rate(counted, s.events)
	return r.figures
}

func (s *stage) newRun(t *testing.T, c contestant) *run {
	r := &run{stage: s, t: t, c: c, dir: t.TempDir(), figures: figures{}}
	switch {
	case c.mysql:
		r.database = openMySQL(r)
	case c.mongo:
		r.database = openMongoDB(r)
	default:
		r.database = openPostgres(r)
	}
	t.Cleanup(r.stopRelay)
	if c.kafka {
		r.sink = newTopic(t, s.kafka, r.topic)
	} else {
		r.sink = newStream(t, s.nats, r.topic)
	}
	c.create(r)
	if r.db != nil {
		// Every run logs the same full pages, and none inherits dirty buffers.
		r.exec("CHECKPOINT")
	}
	return r
}

func (r *run) startRelay() {
	output, err := os.Create(filepath.Join(r.dir, "relay.log"))
	r.check(err)
	defer output.Close()
	cmd, ended := r.c.relay(r), make(chan struct{})
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = r.dir, r.environment(), output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	r.check(cmd.Start())
	r.relay, r.ended = cmd, ended
	go func() {
		_ = cmd.Wait() // a relay ends by being killed, or await reports it
		close(ended)
	}()
}

// environment leaves out the variables that would change Postrider's settings.
func (r *run) environment() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "POSTRIDER_") })
}

func (r *run) stopRelay() {
	if r.relay == nil {
		return
	}
	_ = r.relay.Process.Kill() // it may have ended
	<-r.ended
	r.relay, r.ended = nil, nil
	if r.t.Failed() {
		text, _ := os.ReadFile(filepath.Join(r.dir, "relay.log"))
		r.t.Logf("end of the relay's log:\n%s", text[max(0, len(text)-4000):])
	}
	r.database.releaseLog()
}

// catchUp waits until the broker has every event, and then for up to five seconds until the
// database has finished recording that.
func (r *run) catchUp() {
	r.await("all events to reach the broker", func() bool { return r.sink.count() >= r.written.Load() })
	const step = 200 * time.Millisecond
	for range 25 {
		before := r.cpu(r.serverPID)
		if time.Sleep(step); r.cpu(r.serverPID)-before < step/4 {
			return
		}
	}
}

func (r *run) await(what string, done func() bool) {
	r.t.Helper()
	for began := time.Now(); !done(); {
		select {
		case <-r.ended:
			r.t.Fatalf("the relay ended while waiting for %s", what)
		case <-time.After(50 * time.Millisecond):
		}
		if time.Since(began) > patience {
			r.t.Fatalf("waited %v for %s", patience, what)
		}
	}
}

func (r *run) cpu(pid int) time.Duration {
	used, err := sqlbench.ProcessCPU(pid)
	r.check(err)
	return used
}

func (r *run) peakMiB() float64 {
	p, err := procfs.NewProc(r.relay.Process.Pid)
	r.check(err)
	status, err := p.NewStatus()
	r.check(err)
	return float64(status.VmHWM) / (1 << 20)
}

func (r *run) walPosition() float64 {
	return ask[float64](r, "SELECT (pg_current_wal_insert_lsn() - '0/0')::float8")
}

func (r *run) file(name, text string) string {
	name = filepath.Join(r.dir, name)
	r.check(os.WriteFile(name+".new", []byte(text), 0o600))
	r.check(os.Rename(name+".new", name)) // a relay may be reading it
	return name
}

func (r *run) exec(sql string, args ...any) {
	r.t.Helper()
	_, err := r.db.Exec(r.t.Context(), sql, args...)
	r.check(err)
}

func ask[T any](r *run, sql string) (value T) {
	r.t.Helper()
	r.check(r.db.QueryRow(r.t.Context(), sql).Scan(&value))
	return value
}

func (r *run) check(err error) {
	r.t.Helper()
	testutil.Must(r.t, err)
}

// drain starts the relay on a backlog, and returns the number of the backlog that counts.
func (r *run) drain() (backlog int) {
	r.deliverBacklog(1)
	r.figures[peakMemory] = r.peakMiB()
	if !r.c.jvm {
		return 1
	}
	r.deliverBacklog(2)
	return 2
}

// deliverBacklog writes a backlog before the relay starts, or while it is suspended.
func (r *run) deliverBacklog(backlog int) {
	if r.relay == nil {
		r.writeBacklog(backlog)
		r.startRelay()
	} else {
		r.check(r.relay.Process.Signal(syscall.SIGSTOP))
		r.writeBacklog(backlog)
		r.check(r.relay.Process.Signal(syscall.SIGCONT))
	}
	r.catchUp()
}

// steadyLoad measures the CPU and the latency while a consumer reads.
func (r *run) steadyLoad(warm, measured time.Duration) figures {
	got := figures{}
	var received sync.Map // event → time.Time
	defer r.sink.read(onlyNew, func(body []byte, _ time.Time) {
		now := time.Now()
		received.LoadOrStore(parse(body), now)
	})()
	r.arrive(warm)
	before := r.fetches()
	database, relay, began := r.cpu(r.serverPID), r.cpu(r.relay.Process.Pid), time.Now()
	sent := r.arrive(measured)
	took := time.Since(began).Seconds()
	got[databaseCPU] = 100 * (r.cpu(r.serverPID) - database).Seconds() / took
	got[relayCPU] = 100 * (r.cpu(r.relay.Process.Pid) - relay).Seconds() / took
	if after := r.fetches(); after.count > before.count {
		got[fetchTime] = 1000 * (after.seconds - before.seconds) / (after.count - before.count)
	}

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
	got[p50], got[p99] = ms[len(ms)/2], ms[len(ms)*99/100]
	return got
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
	for at := time.Duration(0); at < d; at += time.Duration(random.ExpFloat64() * float64(time.Second) / float64(*rateFlag)) {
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
