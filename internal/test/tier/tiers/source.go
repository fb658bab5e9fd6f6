package main

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// soakCalls are the functions of other packages that behave differently in the soak.
var soakCalls = []string{"tier.Soak", "tier.Soaking", "tier.Scale", "tier.FullSize", "brokertest.Run", "brokertest.Outage", "testenv.Browser"}

// longTests returns the soak's tests in the folders and below them.
func longTests(repository fs.FS, folders []string) ([]test, error) {
	declared, err := readTests(repository)
	var tests []test
	for t, long := range declared {
		if long && slices.ContainsFunc(folders, func(f string) bool { return f == "." || strings.HasPrefix(t.folder+"/", f+"/") }) {
			tests = append(tests, t)
		}
	}
	return tests, err
}

// readTests returns every test function and example, whatever its build constraints, and whether it
// has a long form. That is decided by names alone, which can select a test too many but none too few.
func readTests(repository fs.FS) (map[test]bool, error) {
	return testsCalling(repository, soakCalls...)
}

// testsCalling returns every test, and whether it may call one of some functions of other packages.
func testsCalling(repository fs.FS, calls ...string) (map[test]bool, error) {
	declared := map[test]bool{}
	packages := map[string]references{}
	err := fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && name != "." && (entry.Name() == "testdata" || entry.Name()[0] == '.'):
			return fs.SkipDir
		case !strings.HasSuffix(name, "_test.go"):
			return nil
		}
		text, err := fs.ReadFile(repository, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		folder := path.Dir(name)
		if packages[folder] == nil {
			packages[folder] = references{}
		}
		for _, decl := range file.Decls {
			packages[folder].declare(decl)
			if f, ok := decl.(*ast.FuncDecl); ok && isTest(f) {
				declared[test{folder, f.Name.Name}] = false
			}
		}
		for _, example := range doc.Examples(file) {
			if example.Output != "" || example.EmptyOutput { // Go only compiles the others.
				declared[test{folder, "Example" + example.Name}] = false
			}
		}
		return nil
	})
	for t := range declared {
		declared[t] = packages[t.folder].reach(calls, t.name, map[string]bool{})
	}
	return declared, err
}

func isTest(f *ast.FuncDecl) bool {
	name := f.Name.Name
	return f.Recv == nil && name != "TestMain" && (strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz"))
}

// references maps the functions, variables and methods (".name") of a package's test files to
// the names that they mention.
type references map[string][]string

func (r references) declare(decl ast.Decl) {
	switch decl := decl.(type) {
	case *ast.FuncDecl:
		name := decl.Name.Name
		if decl.Recv != nil {
			name = "." + name
		}
		r.add(name, decl.Body)
	case *ast.GenDecl:
		for _, spec := range decl.Specs {
			if value, ok := spec.(*ast.ValueSpec); ok {
				for _, name := range value.Names {
					r.add(name.Name, value)
				}
			}
		}
	}
}

func (r references) add(from string, code ast.Node) {
	ast.Inspect(code, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			r[from] = append(r[from], n.Name)
		case *ast.SelectorExpr:
			r[from] = append(r[from], "."+n.Sel.Name)
			if x, ok := n.X.(*ast.Ident); ok {
				r[from] = append(r[from], x.Name+"."+n.Sel.Name)
			}
			r.add(from, n.X)
			return false
		}
		return true
	})
}

func (r references) reach(calls []string, name string, seen map[string]bool) bool {
	if seen[name] {
		return false
	}
	seen[name] = true
	return slices.Contains(calls, name) || slices.ContainsFunc(r[name], func(next string) bool { return r.reach(calls, next, seen) })
}
