//go:build unix

package relaytest

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestREADME_QuickStartWithoutServers(t *testing.T) {
	t.Parallel()
	clitest.Contains(t, clitest.Paste(t, t.TempDir(), clitest.CodeBlock(t, "README.md", "postrider init")), `"payload":42`, "delivered 1 event")
}

func TestREADME_TheTransactionRunsOnTheQuickStartsFile(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	sqlite, err := exec.LookPath("sqlite3")
	if err != nil {
		tier.Missing(t, "sqlite3", `run "make deps"`)
	}
	dir, define := t.TempDir(), "sqlite3() { '"+sqlite+"' \"$@\"; }\n"
	transaction, commands := clitest.CodeBlock(t, "README.md", "BEGIN;"), clitest.CodeBlock(t, "README.md", "pay.sql")
	clitest.Paste(t, dir, clitest.CodeBlock(t, "README.md", "postrider init"))
	clitest.PutFile(t, dir, "pay.sql", transaction)
	clitest.Contains(t, clitest.Paste(t, dir, define+commands), `"type":"order.paid"`, `"payload":{"cents": 999}`, "delivered 1 event")

	clitest.PutFile(t, dir, "pay.sql", strings.Replace(transaction, "COMMIT", "ROLLBACK", 1))
	_, lastTwo, _ := strings.Cut(commands, "\n")
	clitest.Contains(t, clitest.Paste(t, dir, define+lastTwo), "delivered 0 events")
}

func TestPublishing_WithPostgresAndNATS(t *testing.T) {
	t.Parallel()
	script := clitest.CodeBlock(t, "docs/guides/publishing.md", "postrider relay --once")
	if n := strings.Count(script, "\n") + 2; n > 5 { // with the install and the export
		t.Errorf("a first event takes %d commands, want at most 5", n)
	}
	d, dir := clitest.NewPG(t), t.TempDir()
	env := []string{"DATABASE_URL=" + d.URL, "NATS_URL=" + testenv.StartNATS(t, testenv.NATSConfig{}).URL()}
	clitest.Contains(t, clitest.Paste(t, dir, script, env...), "delivered 1 event")
	clitest.Contains(t, clitest.Paste(t, dir, clitest.CodeBlock(t, "docs/guides/publishing.md", "postrider status"), env...), "pending 0", "total")
}
