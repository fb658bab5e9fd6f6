package cli

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/cmd/postrider/internal/test/reference"
)

var updateReference = flag.Bool("update", false, "rewrite the generated pages of docs/reference")

func TestReferenceIsCurrent(t *testing.T) {
	t.Parallel()
	for name, generate := range map[string]func() (string, error){
		"docs/reference/cli.md":           func() (string, error) { return reference.Commands(commandTree()), nil },
		"docs/reference/configuration.md": func() (string, error) { return reference.Configuration(os.DirFS(clitest.Repository)) },
		"docs/reference/metrics.md":       reference.Metrics,
	} {
		want, err := generate()
		if err == nil && *updateReference {
			err = os.WriteFile(filepath.Join(clitest.Repository, name), []byte(want), 0o644)
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if clitest.Shipped(t, name) != want {
			t.Errorf(`%s is stale: run "make docs", which is "go test ./cmd/postrider/internal/cli -run TestReference -update"`, name)
		}
	}
}
