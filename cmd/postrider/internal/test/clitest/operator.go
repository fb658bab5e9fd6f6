//go:build unix

package clitest

import (
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/internal/operate"
)

// RelayProposal relays once with a printed configuration and returns the messages.
func RelayProposal(t *testing.T, d Database, proposed string) []string {
	t.Helper()
	dir := t.TempDir()
	file, out := filepath.Join(dir, "proposed.yaml"), filepath.Join(dir, "out")
	WriteFile(t, file, proposed)
	WriteFile(t, out, "") // the broker creates it only for the first event
	Must(t, d.Env(), "migrate", "up", "--config", file)
	Must(t, d.Env(), "relay", "--once", "--config", file, "--broker", "file:"+out)
	return Lines(ReadFile(t, out))
}

// Acted is what the commands print with --json.
type Acted struct {
	Plan      operate.Plan
	Operation operate.Operation
	Next      string
	Events    []struct {
		ID      string `json:"event_id"`
		Outcome string
		Payload []byte `json:"payload_base64"`
	}
}

// Act runs an operator command and decodes what it did.
func Act(t *testing.T, env []string, args ...string) (a Acted) {
	t.Helper()
	DecodeJSON(t, Must(t, env, append(args, "--json")...), &a)
	return a
}
