// Command tiers serves the scripts that run the tests. It runs in the repository's root. A RESULTS
// file holds the output of "go test -json".
//
//	tiers report RESULTS...     prints the CPU time of the packages, the slowest tests, and the counts
//	tiers ran RESULTS...        prints how many of the source's tests ran
//	tiers left RESULTS...       prints the arguments of "go test" for what a -short run left to CI
//	tiers full STAGE RESULTS... prints them for what CI left to a stage of "make test-all"
//	tiers long FOLDER...        prints the arguments of "go test" for the soak's tests in these folders
//	tiers audit-ci RESULTS...   fails if a test neither ran nor skipped itself for a later tier than CI
//	tiers audit RESULTS...      fails if a test neither ran nor belongs to the soak
package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
)

func main() {
	if err := run(os.Stdout, os.DirFS("."), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "tiers:", err)
		os.Exit(1)
	}
}

func run(out io.Writer, repository fs.FS, args []string) error {
	if len(args) < 2 {
		return errors.New("usage: tiers report|ran|left|full|long|audit-ci|audit ARGUMENT")
	}
	if args[0] == "long" {
		tests, err := longTests(repository, args[1:])
		if err != nil {
			return err
		}
		return printSelection(out, tests)
	}
	if args[0] == "full" {
		return printStage(out, repository, args[1], args[2:])
	}
	results, err := readResults(args[1:])
	if err != nil {
		return err
	}
	switch args[0] {
	case "report":
		report(out, results)
		return nil
	case "ran":
		return printShare(out, repository, results)
	case "audit-ci":
		return auditCI(out, repository, results)
	case "left":
		declared, err := readTests(repository)
		if err != nil {
			return err
		}
		return printSelection(out, leftToCI(declared, results))
	case "audit":
		return audit(out, repository, results)
	}
	return fmt.Errorf("unknown command %q", args[0])
}

// A test is named by its folder below the repository's root, and by its name for "go test".
type test struct{ folder, name string }

func (t test) String() string { return strings.TrimSpace(t.folder + " " + t.name) }

// topLevel returns the function that a subtest belongs to.
func (t test) topLevel() test {
	t.name, _, _ = strings.Cut(t.name, "/")
	return t
}

// longestSelection is below Linux's limit for one argument. Beyond it, the selected packages run whole.
const longestSelection = 100 << 10

// printSelection prints a -run flag and packages. The packages with the most tests come first, so
// that they do not run alone at the end.
func printSelection(out io.Writer, tests []test) error {
	if len(tests) == 0 {
		return errors.New("no test is selected")
	}
	var names, packages []string
	count := map[string]int{}
	for _, t := range tests {
		names, packages = append(names, t.name), append(packages, "./"+t.folder)
		count["./"+t.folder]++
	}
	slices.Sort(names)
	slices.Sort(packages)
	slices.SortStableFunc(packages, func(a, b string) int { return count[b] - count[a] })
	selected := "^(" + strings.Join(slices.Compact(names), "|") + ")$"
	if len(selected) > longestSelection {
		selected = "."
	}
	_, err := fmt.Fprintf(out, "-run=%s %s\n", selected, strings.Join(slices.Compact(packages), " "))
	return err
}

// launchers are test functions that start something only on request.
var launchers = []test{
	{"cmd/postrider/internal/test/compare", "TestCompare"},
	{"cmd/postrider/internal/test/compare", "TestSwitch"},
	{"examples/tickets", "TestServe"},
}

// printShare prints how many of the source's test functions ran, and in how many packages.
func printShare(out io.Writer, repository fs.FS, results []result) error {
	declared, err := readTests(repository)
	if err != nil {
		return err
	}
	folders, ran, ranIn := map[string]bool{}, map[test]bool{}, map[string]bool{}
	for t := range declared {
		folders[t.folder] = true
	}
	for _, r := range results {
		if _, ok := declared[r.test]; ok && r.action != "skip" {
			ran[r.test], ranIn[r.folder] = true, true
		}
	}
	_, err = fmt.Fprintf(out, "This ran %d of %d test functions, in %d of %d packages.\n", len(ran), len(declared), len(ranIn), len(folders))
	return err
}

// auditCI checks the results of "make test" and "make test-servers" against the source code, so
// that no mistake in the selection of packages or names can hide a test.
func auditCI(out io.Writer, repository fs.FS, results []result) error {
	declared, err := readTests(repository)
	if err != nil {
		return err
	}
	reached := map[test]bool{}
	for _, r := range results {
		if r.tier != "ci" {
			reached[r.test] = true
		}
	}
	var lost []string
	for t := range declared {
		if !reached[t] && !slices.Contains(launchers, t) {
			lost = append(lost, t.String())
		}
	}
	if len(lost) > 0 {
		slices.Sort(lost)
		return fmt.Errorf("CI did not reach these tests:\n  %s", strings.Join(lost, "\n  "))
	}
	_, err = fmt.Fprintf(out, "each of the %d test functions ran or belongs to a later tier\n", len(declared))
	return err
}

// audit checks the results of "make test-all" against the source code.
func audit(out io.Writer, repository fs.FS, results []result) error {
	declared, err := readTests(repository)
	if err != nil {
		return err
	}
	covered := map[test]bool{}
	for _, r := range results {
		soaks := r.tier == "soak" && declared[r.topLevel()]
		doesNotApply := r.tier == "" && r.test != r.topLevel() // a case of a suite that an adapter has no use for
		if r.action != "skip" || soaks || doesNotApply || r.tier == "turns" {
			covered[r.test] = true
		}
	}
	var lost []string
	for _, r := range results {
		if r.tier != "" && !covered[r.test] { // a test that one run has skipped may have run in another
			lost = append(lost, r.String())
		}
	}
	for t := range declared {
		if !covered[t] && !slices.Contains(launchers, t) {
			lost = append(lost, t.String())
		}
	}
	if slices.Sort(lost); len(lost) > 0 {
		return fmt.Errorf("these tests neither ran nor belong to the soak:\n  %s", strings.Join(slices.Compact(lost), "\n  "))
	}
	fmt.Fprintf(out, "each of the %d test functions ran, awaits its turn, belongs to the soak or is a launcher\n", len(declared))
	return nil
}
