package lint

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// A template looks methods up by name. If a program can execute one, the linker keeps every
// exported method of its types. scripts/package-check.sh checks the resulting size.
func TestSize_TheCommandExecutesNoTemplate(t *testing.T) {
	// These packages import a template package, but the command does not reach that code.
	harmless := []string{"github.com/spf13/cobra", "net/rpc", "html/template"}
	// Cobra executes a template once one of these methods has been called.
	setters := []string{"SetVersionTemplate", "SetHelpTemplate", "SetUsageTemplate"}

	out, err := command(repository(t), "go", "list", "-tags", "grpcnotrace", "-deps", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "./cmd/postrider")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line)
		for _, imported := range fields[1:] {
			if (imported == "text/template" || imported == "html/template") && !slices.Contains(harmless, fields[0]) {
				t.Errorf("%s imports %s, which can add over 15 MB to the command", fields[0], imported)
			}
		}
	}
	for _, p := range packages(t) {
		for _, f := range p.Files {
			for n := range ast.Preorder(f) {
				if sel, ok := n.(*ast.SelectorExpr); ok && slices.Contains(setters, sel.Sel.Name) {
					t.Errorf("%s: %s adds over 15 MB to the command", at(t, sel), sel.Sel.Name)
				}
			}
		}
	}
}
