package lint

import (
	"regexp"
	"strings"
	"testing"
)

// Go, pip, npm and Maven embed files as they are checked out, and a shell cannot run a script with CRLF.
func TestClone_HasTheSameLineEndsOnWindows(t *testing.T) {
	out, err := command(repository(t), "git", "ls-files", "--eol")
	if err != nil {
		t.Skipf("no list of files: %v", err)
	}
	unchanged := regexp.MustCompile(`^i/(lf|none|-text) .* eol=lf\s|\sattr/-text\s`)
	for line := range strings.Lines(string(out)) {
		if !unchanged.MatchString(line) {
			t.Errorf("want LF in the repository and eol=lf in .gitattributes, or -text: %s", line)
		}
	}
}

func TestClone_HasOnlyNamesThatWindowsAndMacOSCanCreate(t *testing.T) {
	refused := regexp.MustCompile(`[<>:"|?*\\]|[. ](/|$)|(^|/)(con|prn|aux|nul|com\d|lpt\d)([./]|$)`)
	seen := map[string]string{}
	for _, name := range tracked(t) {
		lower := strings.ToLower(name)
		if refused.MatchString(lower) {
			t.Errorf("Windows cannot create %s", name)
		}
		if other, ok := seen[lower]; ok && other != name {
			t.Errorf("%s and %s differ only in case", other, name)
		}
		seen[lower] = name
	}
}
