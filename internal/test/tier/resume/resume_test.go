package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// Each test of the little module appends its package's name to a file, and fails if the package has a file "fail".
const counting = `package p

import ("os"; "testing"; IMPORT)

func Test(t *testing.T) {
	log, _ := os.OpenFile(os.Getenv("RAN"), os.O_APPEND|os.O_WRONLY, 0)
	log.WriteString("NAME")
	if _, err := os.Stat("fail"); err == nil {
		t.Fail()
	}
}
`

func TestRun_RepeatsWhatHasFailedOrChanged(t *testing.T) {
	tier.Full(t)
	records, ran := t.TempDir(), filepath.Join(t.TempDir(), "ran")
	t.Chdir(t.TempDir())
	t.Setenv("RAN", ran)
	t.Setenv("GOWORK", "off")
	t.Setenv("GOFLAGS", "")
	write := func(name, text string) {
		testutil.Must(t, os.MkdirAll(filepath.Dir(name), 0o755))
		testutil.Must(t, os.WriteFile(name, []byte(text), 0o600))
	}
	write("go.mod", "module "+module+"\n")
	write("a/a.go", "package p\n")
	write("a/a_test.go", strings.NewReplacer("NAME", "a", "IMPORT", "").Replace(counting))
	write("b/b_test.go", strings.NewReplacer("NAME", "b", "IMPORT", `_ "`+module+`/a"`).Replace(counting))
	testutil.Must(t, exec.Command("git", "init", "-q").Run())
	for _, step := range []struct {
		resume, changed, want string
		fails                 bool
	}{
		{"1", "", "ab", false},
		{"1", "", "", false},
		{"", "", "ab", false},
		{"1", "a/more.go", "ab", false},
		{"1", "b/fail", "b", true},
		{"1", "", "b", true},
	} {
		t.Setenv("RESUME", step.resume)
		write(ran, "")
		if step.changed != "" {
			write(step.changed, "package p\n")
		}
		err := run(io.Discard, records, []string{"-count=1", "-p=1", "-vet=off", "./a", "./b"})
		if got, _ := os.ReadFile(ran); string(got) != step.want || (err != nil) != step.fails {
			t.Fatalf("%+v: ran %q, %v", step, got, err)
		}
	}
}

func TestInputs_CoverWhatATestCanSee(t *testing.T) {
	inputs := func(test, changed string) []string {
		var files tree
		for _, name := range []string{"a/a_test.go", "a/testdata/x", "b/b.go", "b/b_test.go", "c/c.go", "docs/page.md", "scripts/versions.sh"} {
			text := fmt.Sprint(name == changed)
			if name == "a/a_test.go" {
				text += test
			}
			files.files = append(files.files, describe(name, []byte(text), map[string]bool{"a": true, "b": true, "c": true}))
		}
		return files.inputs("a", map[string]bool{"a": true, "b": true}, nil)
	}
	for _, c := range []struct {
		test, changed string
		counts        bool
	}{
		{"", "a/testdata/x", true},
		{"", "b/b.go", true},
		{"", "scripts/versions.sh", true},
		{"", "b/b_test.go", false},
		{"", "c/c.go", false},
		{"", "docs/page.md", false},
		{`os.ReadFile("../docs/page.md")`, "docs/page.md", true},
		{"testenv.Command(t)", "c/c.go", true},
		{"testenv.Command(t)", "b/b_test.go", false},
		{`filepath.Glob("../*/*_test.go")`, "b/b_test.go", true},
	} {
		if slices.Equal(inputs(c.test, ""), inputs(c.test, c.changed)) == c.counts {
			t.Errorf("wrong for %+v", c)
		}
	}
}
