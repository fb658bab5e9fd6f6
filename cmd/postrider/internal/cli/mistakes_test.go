package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

func TestMigrateUp_RefusesTheLeftoversOfARemovedSQLiteFile(t *testing.T) {
	t.Parallel()
	for _, suffix := range []string{"-wal", "-shm"} {
		file := filepath.Join(t.TempDir(), "app.db")
		testutil.Must(t, os.WriteFile(file+suffix, nil, 0o600))
		complains(t, nil, exitMistake, []string{"app.db-wal", "remove both files"}, "migrate", "up", "--database", "sqlite:"+file)
		testutil.Must(t, os.Remove(file+suffix))
		must(t, nil, "migrate", "up", "--database", "sqlite:"+file)
	}
}

func TestFlags_IgnoreQuotesAroundAName(t *testing.T) {
	t.Parallel()
	url := "sqlite:" + filepath.Join(t.TempDir(), "app.db")
	must(t, nil, "migrate", "up", "--database", url, `--prefix="shop"`)
	must(t, nil, "write", "--database", url, "--prefix=shop", "--topic", "t", "--payload", "survivor")
	contains(t, must(t, nil, "relay", "--once", "--database", url, `--prefix='shop'`, "--broker", "stdout:"), "survivor")
}
