package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

const module = "github.com/postrider/postrider"

// A result is how a test, a subtest or a package (without a name) ended.
type result struct {
	test
	action  string // pass, fail or skip
	seconds float64
	cpu     float64 // of a package, with the processes that it has waited for
	tier    string  // the tier that a skipped test asked for
}

func readResults(files []string) ([]result, error) {
	var results []result
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		tiers, cpu := map[test]string{}, map[string]float64{}
		for line := range bytes.Lines(text) {
			var e struct {
				Action, Package, Test, Output string
				Elapsed                       float64
			}
			if json.Unmarshal(line, &e) != nil {
				continue // gotestsum copies what is not an event, too
			}
			t := test{path.Join(".", strings.TrimPrefix(e.Package, module)), e.Test}
			switch e.Action {
			case "output":
				if _, rest, ok := strings.Cut(e.Output, ": left to the tier "); ok {
					tiers[t], _, _ = strings.Cut(rest, ":")
				}
				if seconds, ok := strings.CutPrefix(e.Output, "CPU seconds: "); ok { // from scripts/cpu.sh
					cpu[t.folder], _ = strconv.ParseFloat(strings.TrimSpace(seconds), 64)
				}
			case "pass", "fail", "skip":
				results = append(results, result{t, e.Action, e.Elapsed, cpu[t.folder], tiers[t]})
				delete(tiers, t)
			}
		}
	}
	return results, nil
}

// leftToCI returns the test functions that were skipped for the tier CI, whole or in part, and
// those without a result, so that a filtered or interrupted run hides none.
func leftToCI(declared map[test]bool, results []result) (tests []test) {
	ended := map[test]bool{}
	for _, r := range results {
		if ended[r.test] = true; r.tier == "ci" {
			tests = append(tests, r.topLevel())
		}
	}
	for t := range declared {
		if !ended[t] {
			tests = append(tests, t)
		}
	}
	return tests
}

func report(out io.Writer, results []result) {
	slices.SortStableFunc(results, func(a, b result) int { return cmp.Compare(b.seconds, a.seconds) })
	var packages, tests []result
	count := map[string]int{}
	for _, r := range results {
		if r.name == "" {
			packages = append(packages, r)
		} else {
			tests = append(tests, r)
			count[r.action]++
		}
	}
	for _, p := range packages { // one that does not compile, or that fails after its tests
		if p.action == "fail" && !slices.ContainsFunc(tests, func(t result) bool { return t.folder == p.folder && t.action == "fail" }) {
			count["fail"]++
		}
	}
	slowest := func(what string, of []result) {
		fmt.Fprintf(out, "The slowest %s:\n", what)
		for _, r := range of[:min(10, len(of))] {
			fmt.Fprintf(out, "%7.1f s  %s\n", r.seconds, r.test)
		}
	}
	printCPU(out, packages)
	slowest("packages", packages)
	slowest("tests", tests)
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", count["pass"], count["fail"], count["skip"])
}

// printCPU shows what the packages cost, which their wall time hides while many tests run at once.
func printCPU(out io.Writer, packages []result) {
	byFolder, total := map[string]float64{}, 0.0
	for _, p := range packages {
		byFolder[p.folder] += p.cpu
		total += p.cpu
	}
	fmt.Fprintf(out, "The tests and the processes that they waited for took %.0f CPU seconds. Each package with one or more:\n", total)
	for _, folder := range slices.SortedFunc(maps.Keys(byFolder), func(a, b string) int { return cmp.Compare(byFolder[b], byFolder[a]) }) {
		if byFolder[folder] >= 1 {
			fmt.Fprintf(out, "%7.1f s  %s\n", byFolder[folder], folder)
		}
	}
}
