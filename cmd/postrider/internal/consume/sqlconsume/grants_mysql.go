package sqlconsume

import (
	"strings"

	"github.com/postrider/postrider/outbox"
)

// OptionalMySQLGrant is an [OptionalGrant].
func OptionalMySQLGrant(names outbox.Names, rights, table, quotedRole string) []string {
	quotedTable := names.Expand(outbox.MySQL, "{{"+table+"}}")
	exists := names.Expand(outbox.MySQL, "EXISTS (SELECT 1 FROM information_schema.tables WHERE table_schema = {{text:schema}} AND table_name = {{text:"+table+"}})")
	grant := strings.NewReplacer(`'`, `''`, `\`, `\\`).Replace("GRANT " + rights + " ON " + quotedTable + " TO " + quotedRole)
	return []string{
		"SET @postrider_grant = IF(" + exists + ", '" + grant + "', 'DO 0')",
		"PREPARE postrider_grant FROM @postrider_grant",
		"EXECUTE postrider_grant",
		"DEALLOCATE PREPARE postrider_grant",
	}
}
