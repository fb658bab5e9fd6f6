//go:build unix

package clitest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Repository is the root of the repository. Tests begin in a folder below cmd/postrider.
var Repository = func() string {
	dir, err := os.Getwd()
	if err != nil {
		return "."
	}
	return dir[:max(strings.LastIndex(dir, filepath.Join("cmd", "postrider")), 0)]
}()

// Shipped reads a file of the repository.
func Shipped(t *testing.T, name string) string {
	t.Helper()
	return ReadFile(t, filepath.Join(Repository, name))
}

// CodeBlock returns the only code block of a page that contains the given text.
func CodeBlock(t *testing.T, page, text string) string {
	t.Helper()
	var blocks []string
	for _, match := range regexp.MustCompile("(?s)```[a-z]*\n(.*?)```").FindAllStringSubmatch(Shipped(t, page), -1) {
		if strings.Contains(match[1], text) {
			blocks = append(blocks, match[1])
		}
	}
	if len(blocks) != 1 {
		t.Fatalf("%s has %d code blocks with %q, want 1", page, len(blocks), text)
	}
	return blocks[0]
}

// Paste runs a script in a shell in dir, with postrider on the path, and returns its output.
func Paste(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	bin := t.TempDir()
	if err := os.Symlink(self, filepath.Join(bin, "postrider")); err != nil {
		t.Fatal(err)
	}
	shell := exec.CommandContext(t.Context(), "/bin/sh", "-e", "-c", script)
	shell.Dir = dir
	shell.Env = append([]string{"PATH=" + bin, "POSTRIDER_TEST_AS_PROGRAM=1", "POSTRIDER_ADMIN__LISTEN=127.0.0.1:0"}, env...)
	out, err := shell.CombinedOutput()
	if err != nil {
		t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return string(out)
}

var shellWords = regexp.MustCompile(`'[^']*'|"[^"]*"|\S+`)

// ExampleArgs returns the arguments that a line of an example passes to postrider.
func ExampleArgs(line string) (args []string, found bool) {
	words := shellWords.FindAllString(line, -1)
	start := slices.Index(words, "postrider")
	if start < 0 {
		return nil, false
	}
	for _, word := range words[start+1:] {
		if word == "|" || word == ">" {
			break
		}
		args = append(args, strings.Trim(word, `'"`))
	}
	return args, true
}
