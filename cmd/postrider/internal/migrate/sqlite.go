package migrate

import (
	"context"
	"strings"
)

var sqliteKind = kind{
	guard:       guardSQLite,
	guardFailed: func(err error) bool { return strings.Contains(err.Error(), "events_came_meanwhile") },
	// The file's write lock and the record's primary key suffice: see up.
	exclusively: func(_ *Migrator, _ context.Context, f func() error) error { return f() },
}

// guardSQLite fails by a constraint; SQLite raises errors in triggers only. The
// transaction is immediate, so it has the write lock already.
const guardSQLite = `
CREATE TABLE {{outbox_guard}} (events_came_meanwhile INTEGER CHECK (events_came_meanwhile = 0));
INSERT INTO {{outbox_guard}} SELECT (SELECT count(*) FROM {{outbox}}) + (SELECT count(*) FROM {{dead}});
DROP TABLE {{outbox_guard}};
`
