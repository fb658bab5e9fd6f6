//go:build unix

package testenv

import (
	"os"
	"os/exec"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
)

// Browser returns the command that runs a Node.js script which drives Chromium. The script
// can require playwright-core and axe-core, and finds the browser in $CHROMIUM. That is
// driven through a pipe, and so ends with the script, however that ends.
func Browser(t testing.TB, script string) *exec.Cmd {
	t.Helper()
	tier.CI(t)
	preferCachedNode(t)
	find := func(program string) string {
		path, err := exec.LookPath(program)
		if err != nil {
			tier.Missing(t, program, `run "make deps"`)
		}
		return path
	}
	cmd := exec.CommandContext(t.Context(), find("node"), script)
	cmd.Env = append(os.Environ(), "CHROMIUM="+find("chromium"), "NODE_PATH="+Cached(t, "browser/node_modules"))
	return cmd
}
