package lint

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// scenarios returns the ids in testdata/scenarios.txt, in the file's order. It fails
// the test if an id is repeated or has no sentence.
func scenarios(t *testing.T) []string {
	t.Helper()
	list, err := os.ReadFile("testdata/scenarios.txt")
	if err != nil {
		t.Fatal(err)
	}
	entry := regexp.MustCompile(`^(S\d{2,3}) [A-Z].*\.$`)
	var ids []string
	for line := range strings.Lines(string(list)) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		switch m := entry.FindStringSubmatch(line); {
		case m == nil:
			t.Errorf("scenarios.txt: %q is not an id followed by a sentence", line)
		case slices.Contains(ids, m[1]):
			t.Errorf("scenarios.txt: %s is listed twice", m[1])
		default:
			ids = append(ids, m[1])
		}
	}
	return ids
}

// TestScenarios_Coverage prints which production faults have a test, going by the ids in
// the tests' names. A fault without a test is allowed. An id that the list does not
// explain is an error.
func TestScenarios_Coverage(t *testing.T) {
	ids := scenarios(t)
	// A test's name, or text that begins with an id: a subtest, a suite's case.
	named := regexp.MustCompile(`func (Test\w*S\d{2,3}\w*)\(|"(S\d{2,3}[ :_,/"](?:S\d{2,3}[ :_,/"])*)`)
	id := regexp.MustCompile(`S\d{2,3}`)
	dir, tests := repository(t), map[string][]string{}
	for _, name := range tracked(t) {
		if !strings.HasSuffix(name, ".go") || (!strings.HasSuffix(name, "_test.go") && !suite(filepath.ToSlash(filepath.Dir(name)))) {
			continue
		}
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			continue // deleted, not committed yet
		}
		for _, m := range named.FindAllStringSubmatch(string(b), -1) {
			for _, id := range id.FindAllString(m[1]+m[2], -1) {
				if n := len(tests[id]); n == 0 || tests[id][n-1] != name {
					tests[id] = append(tests[id], name)
				}
			}
		}
	}
	for id, files := range tests {
		if !slices.Contains(ids, id) {
			t.Errorf("%s uses the id %s: describe it in internal/test/lint/testdata/scenarios.txt", files[0], id)
		}
	}
	covered := 0
	for _, id := range ids {
		if len(tests[id]) > 0 {
			covered++
		}
		t.Logf("%-5s %s", id, strings.Join(tests[id], ", "))
	}
	t.Logf("%d of %d scenarios have a test", covered, len(ids))
}
