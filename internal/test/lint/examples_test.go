package lint

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// withoutOutput are the packages whose examples cannot run in "go test": they need a server or
// a *testing.T. Their examples are only compiled.
var withoutOutput = []string{
	"admin", "pgxinbox", "database/mysql", "database/postgres", "store/mysql", "store/postgres",
	"mongoinbox", "mongooutbox", "database/mongodb", "store/mongodb",
	"broker/aws/sns", "broker/aws/sqs", "broker/kafka", "broker/mqtt", "broker/nats", "broker/pubsub",
	"broker/rabbitmq", "broker/redis", "broker/sqlinbox", "broker/webhook",
	"broker/aws/eventbridge", "broker/aws/kinesis",
	"broker/aws/consumer/sqs", "consumer/kafka", "consumer/nats", "consumer/rabbitmq", "consumer/webhook",
	"broker/pubsub/consumer/pubsub", "consumer/redis",
	"broker/amqp10", "consumer/amqp10",
	"broker/brokertest", "consumer/consumertest",
}

func TestExamples_EachImportablePackageHasOne(t *testing.T) {
	for _, p := range packages(t) {
		if !importable(p) {
			continue
		}
		names, err := filepath.Glob(filepath.Join(p.Dir, "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		var examples []*doc.Example
		for _, name := range names {
			f, err := parser.ParseFile(fset, name, nil, parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			examples = append(examples, doc.Examples(f)...)
		}
		runs := slices.ContainsFunc(examples, func(e *doc.Example) bool { return e.Output != "" })
		switch {
		case len(examples) == 0:
			t.Errorf("%s has no Example function", p.ImportPath)
		case !runs && !slices.Contains(withoutOutput, p.path()):
			t.Errorf("%s has no Example with an Output comment: add one, or list the package in withoutOutput", p.ImportPath)
		}
	}
}

// importable reports whether users can import p and find an exported name in it.
func importable(p pkg) bool {
	if p.Name == "main" || under(p.path(), "examples") || strings.Contains("/"+p.path()+"/", "/internal/") {
		return false
	}
	for _, f := range p.Files {
		for _, d := range f.Decls {
			exported := false
			ast.Inspect(d, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.FuncDecl:
					exported = n.Name.IsExported()
					return false
				case *ast.TypeSpec:
					exported = exported || n.Name.IsExported()
				}
				return true
			})
			if exported {
				return true
			}
		}
	}
	return false
}

// An application links only the drivers and clients that it imports itself.
func TestArrows_TheRootPackageLinksNoDriver(t *testing.T) {
	allowed := map[string][]string{ // package → the libraries that it may reach
		"":                  nil,
		"database/postgres": {"github.com/jackc/", "golang.org/x/"},
		"database/mysql":    {"github.com/go-sql-driver/", "filippo.io/", "github.com/klauspost/compress", "golang.org/x/text/"}, // zstd for the binary log, and UTF-16 for secret files
	}
	for _, p := range packages(t) {
		libraries, checked := allowed[p.path()]
		if !checked {
			continue
		}
		delete(allowed, p.path())
		for _, dep := range p.Deps {
			host, _, _ := strings.Cut(dep, "/")
			if strings.Contains(host, ".") && !under(dep, root) && !slices.ContainsFunc(libraries, func(l string) bool { return strings.HasPrefix(dep, l) }) {
				t.Errorf("%s reaches %s", p.ImportPath, dep)
			}
		}
	}
	if len(allowed) > 0 {
		t.Errorf("packages not found: %v", allowed)
	}
}
