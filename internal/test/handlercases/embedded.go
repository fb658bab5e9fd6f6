//go:build unix

package handlercases

import (
	"slices"
	"strings"
	"testing"
)

// RunEmbedded is [Run] for a library whose relay runs in the application's own process.
func RunEmbedded(t *testing.T, commandLine ...string) {
	t.Helper()
	run(t, commandLine, true)
}

// needsChild reports whether a case is about a child process: its command, its start, its death, or
// a file with more than routes.
func needsChild(c testCase) bool {
	onlyStarts := len(c.Events) == 0 && len(c.Passes) == 0
	killsRelay := slices.ContainsFunc(c.Events, func(s script) bool {
		return slices.Contains(s.Calls, "kill_relay") || slices.Contains(s.Calls, "miss_relay")
	})
	needsFile := strings.Contains(c.Config, "brokers:") || strings.Contains(c.Config, "relay:")
	return c.Options["command"] != "" || onlyStarts || killsRelay || needsFile
}
