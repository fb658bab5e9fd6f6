package migrate

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
	"github.com/postrider/postrider/internal/db/sql/schema"
)

var mysqlKind = kind{
	lock:         schema.LockMySQL,
	unlock:       "DO RELEASE_ALL_LOCKS()",
	lockEvents:   "LOCK TABLES {{outbox}} WRITE, {{dead}} WRITE",
	dropEvents:   "DROP TABLE {{outbox}}, {{dead}}",
	unlockEvents: "UNLOCK TABLES",
	split:        splitStatements,
	explain:      mysqlserver.Explain,
	fitsVersion5: hasKeyIndex,
	takeOverView: takeOverView,
}

func hasKeyIndex(ctx context.Context, m *Migrator, _ map[int]bool) (found bool, err error) {
	const query = `SELECT EXISTS (SELECT 1 FROM information_schema.statistics
WHERE table_schema = {{text:schema}} AND table_name = {{text:outbox}} AND index_name = {{text:outbox_key}})`
	if err := m.db.QueryRowContext(ctx, m.names.Expand(m.dialect, query)).Scan(&found); err != nil {
		return false, fmt.Errorf("list of indexes: %w", err)
	}
	return found, nil
}

var commentLine = regexp.MustCompile(`(?m)^\s*--.*$`)

// splitStatements relies on the form of our scripts, in which a statement ends with its line. The
// commands' connections accept only one statement at a time, because they also run an operator's conditions.
func splitStatements(script string) []string {
	statements := strings.Split(commentLine.ReplaceAllString(script, ""), ";\n")
	return slices.DeleteFunc(statements, func(s string) bool { return strings.TrimSpace(s) == "" })
}
