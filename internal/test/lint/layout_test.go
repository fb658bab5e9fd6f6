package lint

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The trees of docs/architecture.md are the only record of the order: a folder imports only those
// that its tree lists after it, and a folder that a tree lacks has no place.
func TestLayout_FoldersImportOnlyThoseBelowThem(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(repository(t), "docs", "architecture.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, top := range []string{"internal", "cmd/postrider/internal", "cmd/postrider/internal/cli"} {
		order := foldersBelow(string(page), top)
		place := func(path string) (index int, below bool) {
			rest, below := strings.CutPrefix(path, top+"/")
			folder, _, _ := strings.Cut(rest, "/")
			return slices.Index(order, folder), below && folder != "test"
		}
		for _, p := range packages(t) {
			own, below := place(p.path())
			if !below {
				continue
			}
			if own < 0 {
				t.Errorf("add the folder of %s to the tree of %s/ in docs/architecture.md", p.path(), top)
			}
			for _, imported := range p.Imports {
				if other, below := place(strings.TrimPrefix(imported, root+"/")); below && other < own {
					t.Errorf("%s imports %s, which is above it", p.path(), imported)
				}
			}
		}
	}
}

// foldersBelow returns the folders that a page's tree lists directly below top, in their order.
func foldersBelow(page, top string) (folders []string) {
	tree := regexp.MustCompile(`(?m)^` + top + `/.*\n((?:  .*\n)+)`).FindStringSubmatch(page)
	if tree == nil {
		return nil
	}
	for _, line := range regexp.MustCompile(`(?m)^  ((?:\w+/ )*\w+/)`).FindAllStringSubmatch(tree[1], -1) {
		folders = append(folders, strings.Fields(strings.ReplaceAll(line[1], "/", ""))...)
	}
	return folders
}
