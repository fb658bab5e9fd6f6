package main

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// The file describes the shop's own table. The changed events go into Postrider's table, because
// only that has a schema version.
func TestCatalog_FailsOnlyForABreakingChange(t *testing.T) {
	t.Parallel()
	s, dir := newShop(t, UUID()), t.TempDir()
	s.place(t, "plain", 100)
	s.cancel(t, "plain")
	s.do(t, func(ctx context.Context, tx *sql.Tx) error {
		return s.Place(ctx, tx, Order{ID: "cheap", Cents: 100, Coupon: "spring"})
	})
	postrider := func(stdin string, args ...string) (output string, code int) {
		cmd := exec.CommandContext(t.Context(), testenv.Command(t), args...)
		cmd.Dir, cmd.Stdin = dir, strings.NewReader(stdin)
		text, _ := cmd.CombinedOutput()
		return string(text), cmd.ProcessState.ExitCode()
	}
	must := func(stdin string, args ...string) string {
		output, code := postrider(stdin, args...)
		if code != 0 {
			t.Fatalf("%q: %s", args, output)
		}
		return output
	}
	config := fmt.Sprintf("databases:\n  - url: %q\n    table: outbox\n    prefix: postrider\n    columns:\n", s.url)
	for line := range strings.Lines(UUID().Mapping.YAML()) {
		config += "      " + line
	}
	testutil.Must(t, os.WriteFile(filepath.Join(dir, "shop.yaml"), []byte(config), 0o600))
	file := must("", "catalog", "--config", "shop.yaml", "--format", "asyncapi")
	testutil.Must(t, os.WriteFile(filepath.Join(dir, "asyncapi.json"), []byte(file), 0o600))
	lines := strings.Join(column(t, s.db, `SELECT jsonb_build_object('type', event_type, 'payload', payload::jsonb)::text FROM outbox`), "\n")

	for name, c := range map[string]struct {
		change []string
		code   int
		want   string
	}{
		"unchanged": {nil, 0, "no breaking change in 3 of 3 types"},
		"renamed":   {[]string{`"cents"`, `"total"`}, 1, "breaking: order order.placed: cents is gone"},
		"retyped":   {[]string{`"cents": 100`, `"cents": "100"`}, 1, "breaking: order order.placed: cents was number, and is now string"},
		"added":     {[]string{`"cents"`, `"tax": 19, "cents"`}, 0, "new: order order.placed: tax was added"},
		"optional":  {[]string{`"coupon": "spring", `, ""}, 0, "coupon is optional, and was not seen"},
		"raised":    {[]string{`"cents"`, `"total"`, `"order.placed",`, `"order.placed", "schema_version": 2,`}, 0, "the version was raised"},
	} {
		database := "--database=sqlite:" + name + ".db"
		must("", "migrate", "up", database)
		must(strings.NewReplacer(c.change...).Replace(lines), "write", database, "--topic", "order", "--jsonl", "-")
		if output, code := postrider("", "catalog", database, "--against", "asyncapi.json"); code != c.code || !strings.Contains(output, c.want) {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s", name, code, c.code, c.want, output)
		}
	}
}
