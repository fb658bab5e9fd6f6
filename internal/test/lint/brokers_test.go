package lint

import (
	"go/ast"
	"slices"
	"testing"
)

// Adapters load TLS files and url_file through internal/conn/endpoint, so that all of them
// follow the same rules.
func TestBrokers_LoadFilesThroughEndpoint(t *testing.T) {
	loaders := []string{"LoadX509KeyPair", "X509KeyPair", "AppendCertsFromPEM", "ReadBroker"}
	for _, p := range packages(t) {
		if !under(p.path(), "broker") && !under(p.path(), "consumer") {
			continue
		}
		for _, f := range p.Files {
			for n := range ast.Preorder(f) {
				if sel, ok := n.(*ast.SelectorExpr); ok && slices.Contains(loaders, sel.Sel.Name) {
					t.Errorf("%s: %s: use internal/conn/endpoint instead", at(t, sel), sel.Sel.Name)
				}
			}
		}
	}
}
