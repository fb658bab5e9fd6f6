package main

import (
	"os"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

func TestCheck_FindsCodeThatOnlyOnePlatformHas(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GOWORK", "off")
	for name, text := range map[string]string{
		"go.mod": "module p\n", "p.go": "package p\nfunc F() { g() }\n", "p_linux.go": "package p\nfunc g() {}\n",
	} {
		testutil.Must(t, os.WriteFile(name, []byte(text), 0o600))
	}
	testutil.Must(t, check("linux/arm64", "."))
	if err := check("windows/amd64", "."); err == nil || !strings.Contains(err.Error(), "undefined: g") {
		t.Errorf("got %v", err)
	}
}
