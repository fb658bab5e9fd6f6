package lint

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// manualPath matches a page of the manual and an optional anchor, as a path from the root of the
// repository or as the end of the repository's URL.
var manualPath = regexp.MustCompile(`(?:[^\w/]|postrider/blob/main/)(docs/[\w/-]+\.md)(?:#([\w-]+))?`)

// Messages, alerts, comments and the web page name pages outside Markdown links.
func TestManual_LinksFromTheProductResolve(t *testing.T) {
	files, found := repositoryFiles(t), 0
	for name, text := range files {
		if strings.HasSuffix(name, "_test.go") || strings.HasSuffix(name, "_test.py") || !strings.Contains(text, "docs/") {
			continue
		}
		for _, m := range manualPath.FindAllStringSubmatch(text, -1) {
			found++
			switch page, exists := files[m[1]]; {
			case !exists:
				t.Errorf("%s names %s, which does not exist", name, m[1])
			case m[2] != "" && !slices.Contains(readMarkdown(page).anchors, m[2]):
				t.Errorf("%s links to #%s, which is not a heading of %s", name, m[2], m[1])
			}
		}
	}
	if found == 0 {
		t.Error("found no link to the manual")
	}
}
