//go:build unix

package relaytest

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
)

func TestREADME_QuickStartWithoutServers(t *testing.T) {
	t.Parallel()
	clitest.Contains(t, clitest.Paste(t, t.TempDir(), clitest.CodeBlock(t, "README.md", "postrider init")), `"payload":42`, "delivered 1 event")
}

func TestREADME_QuickStartWithPostgresAndNATS(t *testing.T) {
	t.Parallel()
	script := clitest.CodeBlock(t, "docs/tutorial.md", "postrider relay --once")
	if n := strings.Count(script, "\n") + 2; n > 5 { // with the install and the export
		t.Errorf("a first event takes %d commands, want at most 5", n)
	}
	d, dir := clitest.NewPG(t), t.TempDir()
	env := []string{"DATABASE_URL=" + d.URL, "NATS_URL=" + testenv.StartNATS(t, testenv.NATSConfig{}).URL()}
	clitest.Contains(t, clitest.Paste(t, dir, script, env...), "delivered 1 event")
	clitest.Contains(t, clitest.Paste(t, dir, clitest.CodeBlock(t, "docs/tutorial.md", "postrider status"), env...), "pending 0", "total")

	d.Exec(t, "CREATE TABLE orders (id text, state text)")
	writer, err := pgx.Connect(t.Context(), d.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close(t.Context())
	if _, err := writer.Exec(t.Context(), clitest.CodeBlock(t, "README.md", "INSERT")); err != nil {
		t.Fatal(err)
	}
	clitest.Contains(t, clitest.Paste(t, dir, "postrider relay --once", env...), "delivered 1 event")
}
