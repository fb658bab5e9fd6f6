package sqlconsume

import (
	"github.com/postrider/postrider/internal/db/postgres/pgcatalog"
	"github.com/postrider/postrider/outbox"
)

// OptionalPostgresGrant is an [OptionalGrant].
func OptionalPostgresGrant(names outbox.Names, rights, table, quotedRole string) []string {
	return []string{pgcatalog.GrantIfExists(rights, names.Expand(outbox.Postgres, "{{"+table+"}}"), quotedRole)}
}
