package lint

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
)

// An application that embeds the relay, with all brokers and stores of the root
// module, has no AWS, no grpc and no Google module in its graph: their versions
// would be forced on it, used or not. The application is made here, since the graph
// of the root module or of the command is not what a user gets.
func TestModules_AnApplicationGetsNoHeavyOnes(t *testing.T) {
	tier.CI(t)
	repo, app := repository(t), t.TempDir()
	out, err := command(repo, "go", "list", "./relay/...", "./broker/...", "./store/...") // nested modules are not in it
	if err != nil {
		t.Fatal(err)
	}
	var code, mod strings.Builder
	code.WriteString("package main\n\nimport (\n")
	for path := range strings.FieldsSeq(string(out)) {
		if !suite(path) && !strings.Contains(path, "/internal/") {
			fmt.Fprintf(&code, "\t_ %q\n", path)
		}
	}
	code.WriteString(")\n\nfunc main() {}\n")

	m := readMod(t, repo)
	fmt.Fprintf(&mod, "module example.com/app\n\ngo %s\n\nrequire %s v0.0.0\nreplace %s => %s\n", m.Go, root, root, repo)
	for _, r := range m.Require {
		fmt.Fprintf(&mod, "require %s %s\n", r.Path, r.Version)
	}
	fmt.Fprintf(&mod, "replace %s/outbox => %s\n", root, filepath.Join(repo, "outbox"))
	sums, err := os.ReadFile(filepath.Join(repo, "go.sum"))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"main.go": code.String(), "go.mod": mod.String(), "go.sum": string(sums)} {
		if err := os.WriteFile(filepath.Join(app, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	built, err := command(app, "go", "list", "-mod=mod", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}", ".")
	if err != nil {
		t.Fatal(err)
	}
	graph, err := command(app, "go", "list", "-mod=mod", "-m", "all")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(built), "nats.go") {
		t.Fatalf("the application embeds no broker: %s", built)
	}
	for line := range strings.Lines(string(built) + string(graph)) {
		for _, heavy := range []string{"github.com/aws/", "google.golang.org/grpc", "cloud.google.com/", root + "/broker/"} {
			if strings.HasPrefix(line, heavy) {
				t.Errorf("an application that embeds the relay gets %s", strings.TrimSpace(line))
			}
		}
	}
}
