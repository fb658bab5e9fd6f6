//go:build unix

package sdkjava

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func TestCore(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(checkout(t), "postrider")
	servers := usualDatabases
	if tier.InFull() {
		servers = databases
	}
	t.Log(maven(t, dir, servers(t), "test", "-DfailIfNoTests"))

	for vendor, dialect := range map[string]outbox.Dialect{
		"postgresql": outbox.Postgres, "mysql": outbox.MySQL, "mariadb": outbox.MySQL, "sqlite": outbox.SQLite,
	} {
		checkFlywayFiles(t, filepath.Join(dir, "target/classes/db/postrider/flyway", vendor), dialect)
	}
}

// checkFlywayFiles requires the built files to be those that "postrider migrate print" prints.
func checkFlywayFiles(t *testing.T, dir string, dialect outbox.Dialect) {
	t.Helper()
	var printed strings.Builder
	if err := outbox.Print(&printed, outbox.FormatFlyway, dialect, outbox.Names{}, outbox.MigrationOptions{}); err != nil {
		t.Fatal(err)
	}
	files := strings.Split("\n"+printed.String(), "\n-- file: ")[1:]
	if built, err := os.ReadDir(dir); err != nil || len(built) != len(files) {
		t.Fatalf("%s has %d files, want %d: %v", dir, len(built), len(files), err)
	}
	for _, file := range files {
		name, want, _ := strings.Cut(file, "\n")
		if got, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(got) != want {
			t.Errorf("%s/%s differs from the printed migration (error: %v)", filepath.Base(dir), name, err)
		}
	}
}
