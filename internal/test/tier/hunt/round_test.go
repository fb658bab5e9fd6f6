package main

import (
	"slices"
	"strings"
	"testing"
)

func TestDrawnTests_FindsBothKindsAndNoOther(t *testing.T) {
	const folder = "../../../../" + modelFolder
	names, err := drawnTests(folder, "")
	for name, want := range map[string]bool{
		"TestModel_BranchesKeepTheGuarantees": true, "TestFleet_Drawn": true,
		"TestModel_Found": false, "TestModel_S01_S10_S44_MariaDB": false,
	} {
		if slices.Contains(names, name) != want {
			t.Errorf("%s: got %v, %v", name, names, err)
		}
	}
	if _, err := drawnTests(folder, "Misspelt"); err == nil {
		t.Error("a hunt in no test would pass")
	}
}

func TestRound_TheCommandRepeatsTheHistoryThatFailed(t *testing.T) {
	for output, want := range map[string]string{
		`To reproduce, specify -run="TestA" -rapid.seed=106`: "-rapid.seed=106 -rapid.checks=1 ",
		"--- PASS: TestA/100 (0s)\n--- FAIL: TestA/103 (0s)": "-seeds.first=103 -seeds.count=1 ",
		"panic: a relay spins":                               "-rapid.seed=100 -rapid.checks=10 ",
	} {
		if got := (round{"TestA", 100, 10}).narrowed(output).command(); !strings.Contains(got, want) {
			t.Errorf("after %q: %s", output, got)
		}
	}
}

func TestRound_ASkippedTestHasNotPassed(t *testing.T) {
	for output, played := range map[string]bool{
		"--- PASS: TestA (1s)": true, "no tests to run\nPASS": false, "--- PASS: TestA (1s)\n--- SKIP: TestA/7 (0s)": false,
	} {
		if err := (round{test: "TestA"}).checkPlayed(output); (err == nil) != played {
			t.Errorf("after %q: %v", output, err)
		}
	}
}

func TestReport_FailsOnlyIfSlowHistoriesAreFrequent(t *testing.T) {
	slow := slowHistories("a.go:1: slow history TestA/7: retry: late\nslow history TestA/7: verdict: late\nslow history TestA/9: retry: late")
	if len(slow) != 2 {
		t.Fatalf("the slow histories are %q", slow)
	}
	for test, passes := range map[tally]bool{
		{passed: 400, slow: 2}: true, {passed: 400, slow: 3}: false, {passed: 110, slow: 1}: true, {passed: 4000, failures: 1}: false,
	} {
		if err := (&hunt{tests: []*tally{&test}}).report(); (err == nil) != passes {
			t.Errorf("%+v: %v", test, err)
		}
	}
}
