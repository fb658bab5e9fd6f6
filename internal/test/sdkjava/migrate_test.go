//go:build unix

package sdkjava

import (
	"path"
	"strings"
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

func TestMigrations_CreateTheTablesInANamedSchema(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	orders := [][]string{
		{"only-flyway", "flyway-in-schema", "flyway-in-schema"},
		{"flyway-in-schema", "liquibase-in-schema"},
		{"create", "liquibase", "liquibase-in-schema", "liquibase-in-schema"},
		{"create", "liquibase-in-schema", "flyway-in-schema"},
	}
	for boot, driver := range map[string]string{"boot3": "mysql", "boot4": "postgresql"} {
		t.Run(driver, func(t *testing.T) {
			dir, command := t.TempDir(), testenv.Command(t)
			main := []string{"io.github.postrider.e2e.Migrate"}
			schemas := map[string]string{}
			for _, order := range orders {
				database, jdbc := springDatabase(t, driver)
				name, _, _ := strings.Cut(path.Base(database), "?")
				schemas[database] = name + "_Shop"
				for _, step := range order {
					switch {
					case step != "create":
						main = append(main, step+"="+jdbc)
					case driver == "mysql":
						testenv.MySQL(t).Exec(t, "CREATE SCHEMA "+schemas[database])
					default:
						testenv.Postgres(t).Exec(t, database, `CREATE SCHEMA "`+schemas[database]+`"`)
					}
				}
			}
			run(t, dir, nil, "java", springArguments(t, boot, mongoLibraries, main...)...)
			for database, schema := range schemas {
				run(t, dir, nil, command, "write", "--database", database, "--schema", schema, "--topic", "orders", "--payload", "{}")
				out := run(t, dir, nil, command, "relay", "--once", "--database", database, "--schema", schema, "--broker", "stdout:")
				if !strings.Contains(out, "delivered 1 event") {
					t.Errorf("schema %s:\n%s", schema, out)
				}
			}
		})
	}
}
