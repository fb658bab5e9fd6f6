package migrate

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// guide is the SQL of a section of docs/guides/other-outboxes.md, by the comment that each block
// begins with.
type guide map[string]string

func readGuide(t *testing.T, heading string) guide {
	t.Helper()
	page, err := os.ReadFile("../../docs/guides/other-outboxes.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, found := strings.Cut(string(page), "\n## "+heading+"\n")
	if !found {
		t.Fatalf("the guide has no section %q", heading)
	}
	section, _, _ = strings.Cut(section, "\n## ")
	g := guide{}
	for _, block := range regexp.MustCompile("(?s)```sql\n-- (.*?)\n(.*?)```").FindAllStringSubmatch(section, -1) {
		g[block[1]] = block[2]
	}
	return g
}

// step returns a block, with some of its text replaced: old, new, old, new.
func (g guide) step(t *testing.T, name string, replace ...string) string {
	t.Helper()
	text, ok := g[name]
	if !ok {
		t.Fatalf("the guide has no SQL block that begins with %q", "-- "+name)
	}
	for i := 0; i < len(replace); i += 2 {
		if !strings.Contains(text, replace[i]) {
			t.Fatalf("the block %q does not say %q", name, replace[i])
		}
	}
	return strings.NewReplacer(replace...).Replace(text)
}
