// Package help holds the help texts of the commands.
//
// Each command has a file in pages that is named after its path, such as migrate-up.txt.
// The first line is the summary. The description follows, and then a line "Examples:" and
// the examples. The usage texts of flags are where the flags are defined. After a
// change, "make docs" regenerates docs/reference/cli.md.
package help

import (
	"embed"
	"strings"

	"github.com/spf13/cobra"
)

//go:embed pages/*.txt
var pages embed.FS

// groups orders the top-level commands in the root's help.
var groups = []struct{ title, commands string }{
	{"Get started:", "demo init"},
	{"Set up:", "migrate adopt import capture grants config"},
	{"Write and deliver events:", "write relay consume"},
	{"Inspect:", "status tail events why reconcile doctor health audit"},
	{"Act on events:", "retry skip cancel dead pause resume retire acknowledge replay rewind rebuild prune erase operations inbox"},
	{"Plan and test:", "catalog size verify bench"},
}

// Apply gives root and the commands below it their texts. A command without a page keeps
// the texts that it has.
func Apply(root *cobra.Command) {
	applyPages(root, root.Name())
	for _, g := range groups {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		for _, cmd := range root.Commands() {
			if strings.Contains(" "+g.commands+" ", " "+cmd.Name()+" ") {
				cmd.GroupID = g.title
			}
		}
	}
}

func applyPages(cmd *cobra.Command, name string) {
	if page, err := pages.ReadFile("pages/" + name + ".txt"); err == nil {
		text, examples, _ := strings.Cut(strings.ReplaceAll(string(page), "\r\n", "\n"), "\nExamples:\n")
		summary, description, _ := strings.Cut(text, "\n")
		cmd.Short = summary
		cmd.Long = strings.TrimSpace(summary + ".\n" + description)
		cmd.Example = strings.TrimRight(examples, "\n")
	}
	for _, child := range cmd.Commands() {
		if cmd.HasParent() {
			applyPages(child, name+"-"+child.Name())
		} else {
			applyPages(child, child.Name())
		}
	}
}
