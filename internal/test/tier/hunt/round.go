package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

var (
	testFunction = regexp.MustCompile(`(?ms)^func (Test\w+)\(t \*testing\.T\) \{$.*?^\}`)
	draws        = regexp.MustCompile(`\b(rapid\.Check|eachSeed)\(`)
	slowHistory  = regexp.MustCompile(`slow history (\S+): .*`)
	failedSeed   = regexp.MustCompile(`(?:-rapid\.seed=|--- FAIL: \w+/)(\d+)`)
)

// drawnTests finds the tests that draw their histories, so that a new one needs no entry in a list.
// It leaves a test on a real server to the soak, because one history takes many seconds there.
func drawnTests(folder, only string) (names []string, _ error) {
	selected, err := regexp.Compile(only)
	if err != nil {
		return nil, err
	}
	files, _ := filepath.Glob(filepath.Join(folder, "*_test.go")) // the pattern is valid
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		for _, found := range testFunction.FindAllStringSubmatch(string(source), -1) {
			body, name := found[0], found[1]
			if draws.MatchString(body) && !strings.Contains(body, "testenv.") && selected.MatchString(name) {
				names = append(names, name)
			}
		}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("no test in %s draws histories and matches %q", folder, only)
	}
	return names, nil
}

// round is some histories of one test.
type round struct {
	test string
	seed uint64
	size int
}

// flags covers both ways in which a test can draw.
func (r round) flags() string {
	return fmt.Sprintf("-rapid.seed=%d -rapid.checks=%d -seeds.first=%[1]d -seeds.count=%[2]d -rapid.nofailfile -rapid.shrinktime=0", r.seed, r.size)
}

func (r round) play(program string) (output string, _ error) {
	args := append(strings.Fields(r.flags()), "-test.run=^"+r.test+"$", "-test.v", "-test.parallel=1", "-test.timeout=15m", "-shrink=false", "-slow.count")
	out, err := exec.Command(program, args...).CombinedOutput()
	return string(out), cmp.Or(err, r.checkPlayed(string(out)))
}

// checkPlayed keeps a round that was skipped from counting as passed.
func (r round) checkPlayed(output string) error {
	if !strings.Contains(output, "--- PASS: "+r.test+" ") || strings.Contains(output, "--- SKIP") {
		return errors.New("the test did not play all its histories")
	}
	return nil
}

// slowHistories returns the first message of each history that was slow without breaking a guarantee.
func slowHistories(output string) (messages []string) {
	seen := map[string]bool{}
	for _, found := range slowHistory.FindAllStringSubmatch(output, -1) {
		if !seen[found[1]] {
			seen[found[1]], messages = true, append(messages, found[0])
		}
	}
	return messages
}

// narrowed returns the history that has failed, or the whole round if the output names none.
func (r round) narrowed(output string) round {
	if found := failedSeed.FindStringSubmatch(output); found != nil {
		r.seed, _ = strconv.ParseUint(found[1], 10, 64) // it has only digits
		r.size = 1
	}
	return r
}

// command plays the round several times, because goroutines run in another order each time.
func (r round) command() string {
	return fmt.Sprintf("go test ./%s -run '^%s$' -count=20 -failfast %s", modelFolder, r.test, r.flags())
}
