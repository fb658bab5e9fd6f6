package main

import (
	"io"
	"io/fs"
	"slices"
	"strings"
)

// stageOf returns the stage of "make test-all" that runs the full tier of a package.
func stageOf(folder string) string {
	in := func(parents ...string) bool {
		return slices.ContainsFunc(parents, func(parent string) bool { return strings.HasPrefix(folder+"/", parent+"/") })
	}
	switch {
	case in("cmd/postrider/internal/test/chaos"):
		return "chaos"
	case in("cmd", "admin", "internal/operate"):
		return "commands"
	case in("store", "internal/db"):
		return "stores"
	case in("broker", "consumer"):
		return "brokers"
	case in("internal/test", "examples"):
		return "libraries"
	}
	return "engine"
}

// printStage selects the tests that CI has skipped, whole or in part, those that do more in the full
// tier, and those without a result.
func printStage(out io.Writer, repository fs.FS, stage string, files []string) error {
	results, err := readResults(files)
	if err != nil {
		return err
	}
	doesMore, err := testsCalling(repository, "tier.InFull")
	if err != nil {
		return err
	}
	left, reached := map[test]bool{}, map[test]bool{}
	for _, r := range results {
		if r.tier != "ci" {
			reached[r.test] = true
		}
		if r.tier == "full" {
			left[r.topLevel()] = true
		}
	}
	var tests []test
	for t := range doesMore {
		wanted := doesMore[t] || left[t] || !reached[t]
		if wanted && stageOf(t.folder) == stage {
			tests = append(tests, t)
		}
	}
	return printSelection(out, tests)
}
