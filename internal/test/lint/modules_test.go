package lint

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
)

type goMod struct {
	Module  struct{ Path string }
	Go      string
	Require []struct{ Path, Version string }
	Replace []struct {
		Old, New struct{ Path, Version string }
	}
}

func readMod(t *testing.T, dir string) goMod {
	t.Helper()
	out, err := command(dir, "go", "mod", "edit", "-json")
	if err != nil {
		t.Fatal(err)
	}
	var m goMod
	if err := json.Unmarshal(out, &m); err != nil {
		t.Fatal(err)
	}
	return m
}

func TestModules_OutboxRequiresNothing(t *testing.T) {
	m := readMod(t, filepath.Join(repository(t), "outbox"))
	if len(m.Require) != 0 || len(m.Replace) != 0 {
		t.Errorf("outbox/go.mod requires %v: every application that writes events would have to", m.Require)
	}
}

// A requirement raises that module in every application, even if only our tests import it.
func TestModules_TheRootRequiresNoToolsOfTests(t *testing.T) {
	for _, r := range readMod(t, repository(t)).Require {
		for _, tool := range []string{"otel/sdk", "pkg/kfake", "pressly/goose", "golang-migrate", "gorm.io", "entgo.io", "uptrace/bun"} {
			if strings.Contains(r.Path, tool) {
				t.Errorf("go.mod requires %s: move what imports it to cmd/postrider or examples", r.Path)
			}
		}
	}
}

func TestModules_AllSayGo127(t *testing.T) {
	for _, dir := range modules(t) {
		if m := readMod(t, dir); m.Go != "1.27.0" {
			t.Errorf("%s says go %s, want 1.27.0", m.Module.Path, m.Go)
		}
	}
}

// "go install" refuses a module with replace directives, and "go get" ignores them.
func TestModules_ReleasedOnesReplaceNothing(t *testing.T) {
	for _, dir := range modules(t) {
		if m := readMod(t, dir); !example(m) && len(m.Replace) != 0 {
			t.Errorf("%s replaces %v: replacements belong in go.work", m.Module.Path, m.Replace)
		}
	}
}

// A checkout must build without downloading its own modules. go.work replaces the
// pinned versions of the released modules, and the examples have their own replacements.
func TestModules_SiblingsAreReplacedByTheirFolders(t *testing.T) {
	repo := repository(t)
	out, err := command(repo, "go", "work", "edit", "-json")
	if err != nil {
		t.Fatal(err)
	}
	var work goMod
	if err := json.Unmarshal(out, &work); err != nil {
		t.Fatal(err)
	}
	for _, dir := range modules(t) {
		m := readMod(t, dir)
		base, replacements := repo, work.Replace
		if example(m) {
			base, replacements = dir, m.Replace
		}
		for _, r := range m.Require {
			if !under(r.Path, root) {
				continue
			}
			folder := ""
			for _, replace := range replacements {
				if replace.Old.Path == r.Path && (replace.Old.Version == "" || replace.Old.Version == r.Version) {
					folder = filepath.Join(base, replace.New.Path)
				}
			}
			if want := filepath.Join(repo, strings.TrimPrefix(r.Path, root)); folder != want {
				t.Errorf(`%s requires %s %s, which is not replaced by %s: run "make tidy"`, m.Module.Path, r.Path, r.Version, want)
			}
		}
	}
}

func example(m goMod) bool { return under(m.Module.Path, root+"/examples") }

// What the command is tested with in the workspace is what its users get: the same
// versions. If not, require the higher version in its module and run "make tidy".
func TestModules_ResolveAlikeAloneAndTogether(t *testing.T) {
	tier.CI(t)
	const versions = `{{with .Module}}{{with .Replace}}{{else}}{{$.Module.Path}} {{$.Module.Version}}{{end}}{{end}}`
	for _, dir := range modules(t) {
		if readMod(t, dir).Module.Path != root+"/cmd/postrider" {
			continue // the libraries require older versions, with which "make test-all" tests them too
		}
		together, err := command(dir, "go", "list", "-deps", "-test", "-f", versions, "./...")
		if err != nil {
			t.Fatal(err)
		}
		alone, err := command(dir, filepath.Join(repository(t), "scripts", "alone.sh"), "go", "list", "-deps", "-test", "-f", versions, "./...")
		if err != nil {
			t.Fatal(err)
		}
		with := lines(together)
		for line := range lines(alone) {
			if !with[line] {
				t.Errorf("%s alone uses %s, the workspace another version", dir, line)
			}
		}
	}
}

func lines(out []byte) map[string]bool {
	set := map[string]bool{}
	for line := range strings.Lines(string(out)) {
		set[strings.TrimSpace(line)] = true
	}
	return set
}

// A program may combine a released broker/aws or broker/pubsub with a newer root module, so
// the internal packages that those releases import must keep their paths.
func TestModules_PackagesOfReleasedBrokersStay(t *testing.T) {
	imported := []string{
		"internal/text/input", "internal/receive/outage", "internal/protocol/property", "internal/protocol/replaymark",
		"broker/internal/keychain", "broker/internal/options", "broker/internal/reconnect", "broker/internal/shutdown",
	}
	for _, path := range imported {
		if !slices.ContainsFunc(packages(t), func(p pkg) bool { return p.path() == path }) {
			t.Errorf("%s is gone, but released broker modules import it", path)
		}
	}
}
