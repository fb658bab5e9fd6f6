package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

var repository = fstest.MapFS{
	"a/a_test.go": {Data: []byte(`package a
		func TestMain() {}
		func TestQuick() {}
		func TestLong() { newStage().play() }`)},
	"a/stage_test.go": {Data: []byte(`package a
		var cases = []func(){func() { tier.Soak(t) }}
		func (stage) play() { cases[0]() }`)},
	"a/testdata/x_test.go": {Data: []byte("package x\nfunc TestIgnored() {}")},
	"ab/b_test.go":         {Data: []byte("//go:build rare\npackage b\nfunc TestTagged() { tier.Soaking() }")},
}

// resultsFile writes results that are given as "folder test action [tier]", the later the slower.
func resultsFile(t *testing.T, results ...string) string {
	var b strings.Builder
	for i, r := range results {
		f := strings.Split(r, " ")
		id := fmt.Sprintf(`"Package":"%s/%s","Test":%q`, module, f[0], f[1])
		if len(f) > 3 {
			fmt.Fprintf(&b, `{"Action":"output",%s,"Output":"a_test.go:1: left to the tier %s: why"}`+"\n", id, f[3])
		}
		fmt.Fprintf(&b, `{"Action":%q,%s,"Elapsed":%d}`+"\n", f[2], id, i)
	}
	file := filepath.Join(t.TempDir(), "results")
	if err := os.WriteFile(file, []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestCommands(t *testing.T) {
	const quick, long, tagged = "a TestQuick pass", "a TestLong skip soak", "ab TestTagged pass"
	for name, c := range map[string]struct{ command, argument, ending string }{
		"long follows helpers":   {"long", "a", "-run=^(TestLong)$ ./a\n"},
		"long finds nothing":     {"long", "c", "error: no test is selected"},
		"left or without result": {"left", resultsFile(t, "a TestQuick/pg skip ci", quick, "ab TestTagged skip full"), "-run=^(TestLong|TestQuick)$ ./a\n"},
		"report":                 {"report", resultsFile(t, quick, long, "ab  fail"), "a TestLong\n    0.0 s  a TestQuick\n1 passed, 1 failed, 1 skipped\n"},
		"all ran":                {"audit", resultsFile(t, quick, long, tagged), "3 test functions ran, awaits its turn, belongs to the soak or is a launcher\n"},
		"one was not built":      {"audit", resultsFile(t, quick, long), "soak:\n  ab TestTagged"},
		"one always skips":       {"audit", resultsFile(t, quick, "a TestLong skip", tagged), "soak:\n  a TestLong"},
		"one ran in a later run": {"audit", resultsFile(t, "a TestQuick skip ci", quick, long, tagged), "or is a launcher\n"},
		"one part never ran":     {"audit", resultsFile(t, "a TestQuick/x skip ci", quick, long, tagged), "soak:\n  a TestQuick/x"},
		"a part does not apply":  {"audit", resultsFile(t, "a TestQuick/x skip ci", "a TestQuick/x skip", quick, long, tagged), "or is a launcher\n"},
		"share that ran":         {"ran", resultsFile(t, quick, "a TestQuick/x pass", long), "1 of 3 test functions, in 1 of 2 packages.\n"},
		"CI reached all":         {"audit-ci", resultsFile(t, "a TestQuick skip ci", quick, long, "ab TestTagged skip full"), "3 test functions ran or belongs to a later tier\n"},
		"CI missed a package":    {"audit-ci", resultsFile(t, quick, long), "tests:\n  ab TestTagged"},
		"CI only skipped one":    {"audit-ci", resultsFile(t, "a TestQuick skip ci", long, tagged), "tests:\n  a TestQuick"},
		"the soak misses one":    {"audit", resultsFile(t, "a TestQuick/x skip soak", quick, long, tagged), "soak:\n  a TestQuick/x"},
	} {
		var out strings.Builder
		if err := run(&out, repository, []string{c.command, c.argument}); err != nil {
			fmt.Fprint(&out, "error: ", err)
		}
		if !strings.HasSuffix(out.String(), c.ending) {
			t.Errorf("%s: got %q, want the ending %q", name, out.String(), c.ending)
		}
	}
}

func TestLeft_HasTheExamplesOfAPackageThatWasNotBuilt(t *testing.T) {
	examples := fstest.MapFS{"c/example_test.go": {Data: []byte(`package c
		func Example() {
			// Output: 1
		}
		func ExampleSilent_case() {
			// Output:
		}
		func ExampleOnlyCompiled() {}`)}}
	var out strings.Builder
	err := run(&out, examples, []string{"left", resultsFile(t)})
	if want := "-run=^(Example|ExampleSilent_case)$ ./c\n"; err != nil || out.String() != want {
		t.Errorf("got %q and the error %v, want %q", out.String(), err, want)
	}
}

func TestFull_SelectsWhatCIHasLeftToAStage(t *testing.T) {
	source := fstest.MapFS{
		"store/a/a_test.go": {Data: []byte(`package a
			func TestDone() {}
			func TestPartly() {}
			func TestMore() { tier.InFull() }
			func TestNew() {}`)},
		"relay/b_test.go": {Data: []byte("package b\nfunc TestElsewhere() {}")},
	}
	results := resultsFile(t, "store/a TestDone pass", "store/a TestPartly/x skip full", "store/a TestPartly pass", "store/a TestMore pass")
	var out strings.Builder
	err := run(&out, source, []string{"full", "stores", results})
	if want := "-run=^(TestMore|TestNew|TestPartly)$ ./store/a\n"; err != nil || out.String() != want {
		t.Errorf("got %q and the error %v, want %q", out.String(), err, want)
	}
}
