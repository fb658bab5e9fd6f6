package sqlite

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
)

const writerFile = "POSTRIDER_TEST_WAKE_FILE"

// otherProcess starts a writer. Each call of commit has it insert an event, and returns when
// that had committed.
func otherProcess(t testing.TB, name string) (commit func() time.Time) {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^TestListen_ACommitOfAnotherProcessRingsWithoutTheTimer$")
	cmd.Env, cmd.Stderr = append(os.Environ(), writerFile+"="+name), os.Stderr
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { in.Close(); _ = cmd.Wait() })
	return func() time.Time {
		var at int64
		fmt.Fprintln(in)
		if _, err := fmt.Fscanln(out, &at); err != nil {
			t.Fatal(err)
		}
		return time.Unix(0, at)
	}
}

func TestListen_ACommitOfAnotherProcessRingsWithoutTheTimer(t *testing.T) {
	t.Parallel()
	if name := os.Getenv(writerFile); name != "" {
		db := application(t, name)
		db.SetMaxOpenConns(1)
		mustExec(t, db, `PRAGMA synchronous = FULL`) // the commit is visible a flush after its write
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			insert(t, db, "orders", "k", "payload")
			fmt.Println(time.Now().UnixNano())
		}
		return
	}
	name, _ := newFile(t)
	s := openStore(t, name, func(c *Config) { c.WakeInterval = time.Hour })
	look, err := s.lookout(t.Context())
	must(t, err)
	commit := otherProcess(t, name)
	commit()
	select {
	case <-look.written:
	case <-time.After(patience):
		t.Error("a write to the log was not noticed")
	}
	look.close()

	rung := make(chan struct{}, 10)
	var listener sync.WaitGroup
	listener.Go(func() { _ = s.Listen(t.Context(), func() { rung <- struct{}{} }) })
	t.Cleanup(listener.Wait)
	for range 3 {
		settle(t, s, storeapi.Settlement{Delivered: refs(fetch(t, s, storeapi.FetchQuery{}).Rows)})
		fetch(t, s, storeapi.FetchQuery{Arm: time.Hour})
		commit()
		select {
		case <-rung:
		case <-time.After(patience):
			t.Fatal("no ring")
		}
	}
}

// BenchmarkWake measures the time from another process's commit to Publish in a relay that has
// been idle for over a second, and what the relay takes of a core while it is.
func BenchmarkWake(b *testing.B) {
	name, _ := newFile(b)
	published := make(chan time.Time, 1)
	broker := memory.NewBroker(memory.ServerConfig{Verdict: func(driver.Event) error { published <- time.Now(); return nil }})
	r, err := relay.New(spec.Config{
		Databases: []spec.Database{{Name: "db", Store: openStore(b, name)}},
		Brokers:   map[string]driver.Broker{"default": broker},
		Routes:    []spec.Route{{Topic: "*"}},
	})
	if err != nil {
		b.Fatal(err)
	}
	ctx, cancel := context.WithCancel(b.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = r.Run(ctx) })
	defer running.Wait()
	defer cancel()
	commit := otherProcess(b, name)
	commit()
	<-published

	var ms []float64
	for b.Loop() {
		time.Sleep(1250*time.Millisecond + rand.N(100*time.Millisecond))
		committed := commit()
		ms = append(ms, (<-published).Sub(committed).Seconds()*1000)
	}
	const idle = 10 * time.Second
	time.Sleep(2 * time.Second)
	before := processorTime()
	time.Sleep(idle)
	b.ReportMetric(100*(processorTime()-before).Seconds()/idle.Seconds(), "%idle-cpu")
	slices.Sort(ms)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(ms[len(ms)/2], "p50-ms")
	b.ReportMetric(ms[len(ms)-1], "max-ms")
}

func processorTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
