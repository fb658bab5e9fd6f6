package lint

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func words(t *testing.T, program string, args ...string) []string {
	t.Helper()
	out, err := command(repository(t), program, args...)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Fields(string(out))
}

func testFiles(t *testing.T) []string {
	t.Helper()
	return slices.DeleteFunc(tracked(t), func(name string) bool {
		return !strings.HasSuffix(name, "_test.go") || strings.Contains(name, "testdata/")
	})
}

func TestTiers_EachPackageIsInAnArea(t *testing.T) {
	covered := map[string]bool{}
	for _, area := range words(t, "scripts/area.sh", "names") {
		folders := words(t, "scripts/area.sh", "packages", area)
		if len(folders) == 0 {
			t.Errorf("the area %s has no tests", area)
		}
		for _, folder := range folders {
			covered[path.Clean(folder)] = true
		}
	}
	for _, name := range testFiles(t) {
		if folder := path.Dir(name); !covered[folder] {
			t.Errorf("add %s to an area in scripts/areas.txt", folder)
			covered[folder] = true
		}
	}
}

func TestTiers_EachLongTestIsInAPartOfTheSoak(t *testing.T) {
	script, err := os.ReadFile(filepath.Join(repository(t), "scripts", "soak.sh"))
	if err != nil {
		t.Fatal(err)
	}
	var soaked []string
	for _, call := range regexp.MustCompile(`\blong "(.*?)"`).FindAllStringSubmatch(string(script), -1) {
		soaked = append(soaked, strings.Fields(call[1])...)
	}
	for _, folder := range words(t, "scripts/packages.sh", "long", ".") {
		if !slices.ContainsFunc(soaked, func(dir string) bool { return under(path.Clean(folder), dir) }) {
			t.Errorf("add %s to a part in scripts/soak.sh", folder)
		}
	}
}

// A test with a switch of its own would be invisible to the scripts that select tests.
func TestTiers_OnlyThePackageTierSelectsTests(t *testing.T) {
	own := regexp.MustCompile(`testing\.Short\(|Getenv\("POSTRIDER_(SOAK|TEST_TIER|TEST_REQUIRE)"`)
	for _, name := range testFiles(t) {
		text, err := os.ReadFile(filepath.Join(repository(t), name))
		if err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
		if found := own.Find(text); found != nil && !under(name, "internal/test/tier") {
			t.Errorf("%s: use internal/test/tier in place of %s", name, found)
		}
	}
}

func TestTiers_EachTestRunsInAWorkflow(t *testing.T) {
	listed := func(name, expression string) []string {
		text, err := os.ReadFile(filepath.Join(repository(t), name))
		if err != nil {
			t.Fatal(err)
		}
		found := regexp.MustCompile(expression).FindSubmatch(text)
		if found == nil {
			t.Fatalf("%s has no list like %s", name, expression)
		}
		return regexp.MustCompile(`\w[\w-]*`).FindAllString(string(found[1]), -1)
	}
	const nightly = ".github/workflows/nightly.yml"
	stages, parts := listed("Makefile", `\nSTAGES = (.*)`), listed(".ci/run", `\nparts=(.*)`)
	for _, c := range []struct {
		where      string
		want, have []string
	}{
		{"the parts of .ci/run", stages, append(parts, "versions")}, // CI has no form of that stage
		{"the parts in test.yml", parts, listed(".github/workflows/test.yml", `part: \[(.*)\]`)},
		{"the stages in nightly.yml", stages, listed(nightly, `stage: \[(.*)\]`)},
		{"the targets in nightly.yml", listed("Makefile", `\nSOAK_PARTS = (.*)`), listed(nightly, `target:((?:\s+- .*)+)`)},
	} {
		for _, name := range c.want {
			if !slices.Contains(c.have, name) {
				t.Errorf("add %s to %s", name, c.where)
			}
		}
	}
}
