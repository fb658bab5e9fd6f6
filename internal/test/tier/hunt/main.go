// Command hunt plays new histories of the model on all cores. "make hunt" builds the test program
// and runs this command from the root of the repository.
//
// Each round is a process of its own, so that a panic ends only that round. The tests get equal time.
//
// A broken guarantee fails the hunt at once. A history that was only slow is counted, because some
// unlucky history is slow under any rule, and a rule for each would never end.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	modelFolder = "relay/modeltest"
	// roundSize is the number of histories of one process.
	roundSize = 10
	// enoughFailures ends the hunt in one test, because further failures mostly have the same cause.
	enoughFailures = 3
	// One in slowOneIn histories of a test may be slow. Among fewer than judgedFrom, that share is mostly chance.
	slowOneIn  = 200
	judgedFrom = 400
)

// tally is what the hunt has done in one test.
type tally struct {
	name                     string
	rounds, passed, failures int
	slow                     int // of those that passed
	spent                    time.Duration
}

func (t *tally) tooSlow() bool { return t.passed >= judgedFrom && t.slow*slowOneIn > t.passed }

type hunt struct {
	program   string
	deadline  time.Time
	histories int // after which a test is done; 0 for no limit

	mu    sync.Mutex
	tests []*tally
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "hunt:", err)
		os.Exit(1)
	}
}

func run() error {
	var h hunt
	flag.StringVar(&h.program, "program", "", "the compiled tests of "+modelFolder+"; the logs of failures go beside it")
	flag.IntVar(&h.histories, "histories", 0, "stop early when each test has played this many")
	minutes := flag.Float64("minutes", 10, "for how long new rounds begin")
	only := flag.String("run", "", "hunt only in the tests that match this expression")
	flag.Parse()

	names, err := drawnTests(modelFolder, *only)
	if err != nil {
		return err
	}
	for _, name := range names {
		h.tests = append(h.tests, &tally{name: name})
	}
	h.deadline = time.Now().Add(time.Duration(*minutes * float64(time.Minute)))
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for test := h.next(); test != nil; test = h.next() {
				h.play(test)
			}
		})
	}
	workers.Wait()
	return h.report()
}

// next returns the test that has had the least time, or nil. Each test gets at least one round.
func (h *hunt) next() *tally {
	h.mu.Lock()
	defer h.mu.Unlock()
	open := slices.DeleteFunc(slices.Clone(h.tests), func(t *tally) bool {
		late := t.rounds > 0 && time.Now().After(h.deadline)
		complete := h.histories > 0 && t.passed >= h.histories
		return late || complete || t.failures >= enoughFailures
	})
	if len(open) == 0 {
		return nil
	}
	test := slices.MinFunc(open, func(a, b *tally) int { return cmp.Or(cmp.Compare(a.spent, b.spent), a.rounds-b.rounds) })
	test.rounds++
	return test
}

func (h *hunt) play(test *tally) {
	r := round{test: test.name, seed: 1 + rand.Uint64N(1<<48), size: roundSize}
	began := time.Now()
	output, err := r.play(h.program)

	h.mu.Lock()
	defer h.mu.Unlock()
	test.spent += time.Since(began)
	if err == nil {
		test.passed += r.size
		for _, message := range slowHistories(output) {
			test.slow++
			fmt.Println(message)
		}
		return
	}
	test.failures++
	log := filepath.Join(filepath.Dir(h.program), fmt.Sprintf("%s-%d.log", r.test, r.seed))
	fmt.Printf("FAIL %s: %v\n  log:    %s\n  repeat: %s\n", r.test, err, log, r.narrowed(output).command())
	if err := os.WriteFile(log, []byte(output), 0o600); err != nil {
		fmt.Println(err, output)
	}
}

func (h *hunt) report() error {
	passed, failures := 0, 0
	var slow []error
	fmt.Println("histories      slow  failures  test")
	for _, t := range h.tests {
		fmt.Printf("%9d %9d %9d  %s\n", t.passed, t.slow, t.failures, t.name)
		if t.tooSlow() {
			slow = append(slow, fmt.Errorf("more than 1 in %d histories of %s were slow", slowOneIn, t.name))
		}
		passed += t.passed
		failures += t.failures
	}
	fmt.Printf("%d passed, %d failed\n", passed, failures)
	if failures > 0 {
		return errors.New("fix each failure, and keep its history as a fixed case: see " + modelFolder + "/found_test.go")
	}
	return errors.Join(slow...)
}
