package migrate_test

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/adopt"
	"github.com/postrider/postrider/cmd/postrider/internal/bench/sqlbench"
	"github.com/postrider/postrider/cmd/postrider/internal/migrate"
	"github.com/postrider/postrider/outbox"
)

func second[T any](_ T, err error) error { return err }

// No entry point has a database here, so one that sent a statement would panic.
func TestEntryPoints_RefuseAnUnknownDialect(t *testing.T) {
	ctx, m := t.Context(), migrate.New(nil, "oracle", outbox.Names{}, outbox.MigrationOptions{})
	for name, err := range map[string]error{
		"migrate.Up":       second(m.Up(ctx)),
		"migrate.Down":     second(m.Down(ctx)),
		"migrate.Status":   second(m.Status(ctx)),
		"migrate.Exposure": second(m.Exposure(ctx)),
		"adopt.Look":       second(adopt.Look(ctx, nil, "oracle", "", "events")),
		"bench.Empty":      sqlbench.Tables{Dialect: "oracle"}.Empty(ctx),
	} {
		if err == nil || !strings.Contains(err.Error(), `sql dialect "oracle"`) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
