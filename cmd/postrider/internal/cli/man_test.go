package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

func TestMan_WritesAPageForEachVisibleCommand(t *testing.T) {
	t.Parallel()
	folder := filepath.Join(t.TempDir(), "man1")
	clitest.Must(t, nil, "man", folder, "--date", "2026-01-31")
	for name, wants := range map[string][]string{
		"postrider.1":            {".TH POSTRIDER 1 2026-01-31", `.BR postrider\-relay (1)`, ".SH EXIT STATUS"},
		"postrider-demo.1":       {`\fB\-\-events int\fR`, "(default 2000)"},
		"postrider-migrate-up.1": {`\fB\-\-database `, `.BR postrider\-migrate (1)`},
	} {
		page := clitest.ReadFile(t, filepath.Join(folder, name))
		clitest.Contains(t, page, wants...)
	}
	for _, hidden := range []string{"postrider-demo-relay.1", "postrider-man.1", "postrider-help.1"} {
		if _, err := os.Stat(filepath.Join(folder, hidden)); err == nil {
			t.Errorf("%s was written", hidden)
		}
	}
}

func TestMan_ShowsHelpTextLiterally(t *testing.T) {
	t.Parallel()
	page := manPage(&cobra.Command{
		Use: "x", Short: "Short", Long: "Reads\n.env files…\n\nKinds:\n  a  first", Example: `  x --to 'a\b'`,
	}, "2026-01-31")
	clitest.Contains(t, page, "Reads\n\\&.env files\\[u2026]\n.PP\n.nf\nKinds:\n  a  first\n.fi\n", `x \-\-to \(aqa\eb\(aq`)
}

func TestMan_RefusesAWrongDate(t *testing.T) {
	t.Parallel()
	clitest.Contains(t, clitest.Program(t, nil, "man", t.TempDir(), "--date", "soon").Errors, `--date "soon" is not a date`)
}
