package lint

import (
	"go/ast"
	"go/token"
	"regexp"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
)

var riskyStep = regexp.MustCompile(`postrider (skip|cancel|retire|dead discard)|formerly(: |\\?")|drop: true|--prune|--force|` +
	`(?i:\b(skip|cancel|discard) (it|them|or delete|the event|the dead)\b)`)

// The tags of settings are their reference, and advise nothing.
func TestAdvice_ThatCanDiscardOrReorderHasOneHome(t *testing.T) {
	tier.CI(t)
	atHome := 0
	for _, p := range packages(t) {
		if suite(p.path()) || under(p.path(), "examples") || strings.Contains(p.path(), "internal/test/") {
			continue
		}
		for _, f := range p.Files {
			ast.Inspect(f, func(n ast.Node) bool {
				text, isLiteral := n.(*ast.BasicLit)
				switch {
				case !isLiteral || text.Kind != token.STRING || !riskyStep.MatchString(text.Value[1:len(text.Value)-1]):
				case p.path() == "internal/contract/advice":
					atHome++
				default:
					t.Errorf("%s: build this step in internal/contract/advice: %s", at(t, text), text.Value)
				}
				_, isField := n.(*ast.Field)
				return !isField
			})
		}
	}
	if atHome == 0 {
		t.Error("the check finds no step in internal/contract/advice")
	}
}
