package lint

import (
	"go/ast"
	"go/token"
	"regexp"
	"strings"
	"testing"
)

var (
	// databaseName matches the name of a dialect, and the paths that are named after a database.
	databaseName = regexp.MustCompile(`(?i)postgres|mysql|sqlite`)

	// mayBranch matches the other paths that may compare a dialect with a constant.
	mayBranch = regexp.MustCompile(strings.Join([]string{
		`^outbox/`,                  // it cannot import internal/db/sql/sqldialect
		`^examples/`,                // they use only the public API
		`^internal/test/storetest/`, // it checks the stores with SQL of its own
		// "postrider adopt" words its advice for each database.
		`^cmd/postrider/internal/adopt/`,
	}, "|"))
)

// A branch on a dialect gives every new database the SQL of its last arm. Use a field of
// sqldialect.Dialect instead, or choose from a table with sqldialect.Pick.
func TestDialects_BranchesStayInTheFilesOfTheirDatabase(t *testing.T) {
	for _, p := range packages(t) {
		for i, f := range p.Files {
			if path := p.path() + "/" + p.GoFiles[i]; databaseName.MatchString(path) || mayBranch.MatchString(path) {
				continue
			}
			ast.Inspect(f, func(n ast.Node) bool {
				for _, e := range comparedIn(n) {
					sel, ok := e.(*ast.SelectorExpr)
					if ok && (rootName(sel) == "outbox" || rootName(sel) == "sqldialect") && databaseName.MatchString(sel.Sel.Name) {
						t.Errorf("%s: branch on the dialect %s", at(t, e), sel.Sel.Name)
					}
				}
				return true
			})
		}
	}
}

// comparedIn returns the operands of an == or !=, or the values of a case.
func comparedIn(n ast.Node) []ast.Expr {
	switch n := n.(type) {
	case *ast.BinaryExpr:
		if n.Op == token.EQL || n.Op == token.NEQ {
			return []ast.Expr{n.X, n.Y}
		}
	case *ast.CaseClause:
		return n.List
	}
	return nil
}

var (
	// ownTable matches a placeholder for one of Postrider's tables, or its default name in a statement.
	ownTable = regexp.MustCompile(`\{\{(name:)?[a-z_]+\}\}|\b(FROM|INTO|UPDATE|JOIN|TABLE)\s+(outbox|inbox)(_\w+)?\b`)

	// operatorLogic matches the packages that serve every database, whether it has SQL or not.
	operatorLogic = regexp.MustCompile(`^(internal/operate(/inspect|/doctor)?|relay/memory)$`)

	// sqlPackage matches the packages that only SQL databases need.
	sqlPackage = regexp.MustCompile(`^database/sql$|/internal/(db/(sql/|postgres/pg|mysql/|sqlite/)|contract/sqlcode|operate/sql)`)

	// commandSQL matches the command's adapters for SQL, and the hand-written relay that it is compared with.
	commandSQL = regexp.MustCompile(`^cmd/postrider/internal/(migrate|bench/sqlbench|consume/sqlconsume|capture|test/compare/loop)$`)
)

func TestSQL_StaysOutOfThePageTheCommandsAndTheOperatorsLogic(t *testing.T) {
	for _, p := range packages(t) {
		logic := operatorLogic.MatchString(p.path())
		if !logic && !under(p.path(), "admin") && !under(p.path(), "cmd") || commandSQL.MatchString(p.path()) {
			continue
		}
		for _, imported := range p.Imports {
			if logic && sqlPackage.MatchString(imported) {
				t.Errorf("%s imports %s", p.path(), imported)
			}
		}
		for _, f := range p.Files {
			for n := range ast.Preorder(f) {
				if text, ok := n.(*ast.BasicLit); ok && ownTable.MatchString(text.Value) {
					t.Errorf("%s: SQL with %q; put it behind an interface such as operate.Backend", at(t, text), ownTable.FindString(text.Value))
				}
			}
		}
	}
}
