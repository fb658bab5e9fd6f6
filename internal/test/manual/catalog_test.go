//go:build unix

package manual

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

const djangoSettings = `from postrider.testing import record_events
INSTALLED_APPS = ["postrider.django"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db"}}
`

const djangoShop = `from django.db import connection, transaction
from postrider import Event, Outbox

def order(type):
    with transaction.atomic():
        Outbox().write(connection, Event.json("orders", {"cents": 1}, type=type))
`

const djangoTests = `from django.test import TestCase
from shop import order

class Placing(TestCase):
    def test(self): order("placed")

class Paying(TestCase):
    def test(self): order("paid")
`

const goShop = `package shop

import ("context"; "database/sql"; "github.com/postrider/postrider/outbox")

func order(ctx context.Context, tx *sql.Tx, typ string) error {
	w, _ := outbox.NewWriter(outbox.Postgres, outbox.Config{})
	return w.Write(ctx, tx, outbox.Event{Topic: "orders", Type: typ, Payload: []byte("{\"cents\": 1}")})
}
`

const goTests = `package shop

import ("database/sql"; "os"; "testing"; _ "github.com/jackc/pgx/v5/stdlib")

func TestPlacing(t *testing.T) { rolledBack(t, "placed") }
func TestPaying(t *testing.T)  { rolledBack(t, "paid") }

func rolledBack(t *testing.T, typ string) {
	t.Parallel()
	db, _ := sql.Open("pgx", os.Getenv("DATABASE_URL"))
	tx, _ := db.Begin()
	defer tx.Rollback()
	if err := order(t.Context(), tx, typ); err != nil {
		t.Fatal(err)
	}
}
`

func TestCatalog_ChecksProjectsWhoseTestsRollBack(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	root, err := filepath.Abs(repository)
	testutil.Must(t, err)
	guide, err := os.ReadFile(filepath.Join(root, "docs/guides/catalog.md"))
	testutil.Must(t, err)
	lineOfGuide := func(start string) string { return string(regexp.MustCompile(start + "[^`]*").Find(guide)) }

	t.Run("django", func(t *testing.T) {
		python := testenv.Cached(t, "sdk-python/bin/python3")
		renameAField(t, fmt.Sprintf("PYTHONPATH='%s/sdk/python/src' '%s' -B -m django test --settings settings --parallel 2", root, python),
			map[string]string{"shop.py": djangoShop, "tests.py": djangoTests, "settings.py": djangoSettings + lineOfGuide("record_events")})
	})
	t.Run("go", func(t *testing.T) { // The repository's workspace provides the modules.
		url := testenv.Postgres(t).Database(t, testenv.Migrated(outbox.Names{}))
		setup := "package shop\nimport \"github.com/postrider/postrider/outbox/outboxtest\"\n" + lineOfGuide("func init")
		renameAField(t, fmt.Sprintf(`DATABASE_URL='%s' go test -C '%s' -vet=off -count=1 "$PWD"/*.go`, url, root),
			map[string]string{"go.mod": "module shop", "shop.go": goShop, "shop_test.go": goTests, "setup_test.go": setup})
	})
}

// renameAField requires that the guide's check passes after a project's tests, until a field is renamed.
func renameAField(t *testing.T, tests string, files map[string]string) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		testutil.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	const catalog = `"$0" catalog --strict --jsonl recorded-events `
	script := []string{
		tests, catalog + "--format asyncapi > asyncapi.json", catalog + "--against asyncapi.json",
		"sed -i.old s/cents/total/ shop.*", "rm -r recorded-events", tests, "! " + catalog + "--against asyncapi.json",
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", strings.Join(script, "\n"), testenv.Command(t))
	cmd.Dir = dir
	if output, err := cmd.CombinedOutput(); err != nil || strings.Count(string(output), "cents is gone") != 2 {
		t.Errorf("%v:\n%s", err, output)
	}
}
