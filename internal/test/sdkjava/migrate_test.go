//go:build unix

package sdkjava

import (
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// The steps whose names begin with "old" stop at schema version 2.
func TestMigrations_ToolsFollowEachOther(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	orders := [][]string{
		{"command", "flyway", "flyway"},
		{"command", "liquibase", "liquibase"},
		{"fenced", "flyway"},
		{"fenced", "liquibase", "only-flyway"},
		{"old-flyway", "flyway"},
		{"old-flyway", "liquibase", "only-flyway"},
		{"old-liquibase", "liquibase"},
		{"old-liquibase", "only-flyway", "liquibase"},
	}
	for boot, driver := range map[string]string{"boot3": "mysql", "boot4": "postgresql"} {
		t.Run(driver, func(t *testing.T) {
			dir, command := t.TempDir(), testenv.Command(t)
			main := []string{"io.github.postrider.e2e.Migrate"}
			var databases []string
			for _, order := range orders {
				database, jdbc := springDatabase(t, driver)
				databases = append(databases, database)
				for _, step := range order {
					if step == "command" {
						run(t, dir, nil, command, "migrate", "up", "--database", database)
					} else {
						main = append(main, step+"="+jdbc)
					}
				}
				main = append(main, "check="+jdbc)
			}
			run(t, dir, nil, "java", springArguments(t, boot, mongoLibraries, main...)...)
			for _, database := range databases {
				run(t, dir, nil, command, "relay", "--once", "--database", database, "--broker", "stdout:")
				run(t, dir, nil, command, "migrate", "up", "--database", database)
			}
		})
	}
}
